# Model checkers for parts of the protocol. Without options, each program runs a short search.
check_PROGRAMS += tests/model/arbitration
tests_model_arbitration_CPPFLAGS = -DNODES=2 -DARBITERS=1
tests_model_arbitration_SOURCES = tests/model/arbitration.cc \
	tests/model/rules.h tests/model/schedules.h tests/model/state.h tests/model/steps.h

check_PROGRAMS += tests/model/histories
tests_model_histories_SOURCES = tests/model/histories.cc

check_PROGRAMS += tests/model/reverts
tests_model_reverts_SOURCES = tests/model/reverts.cc

check_PROGRAMS += tests/model/winner
tests_model_winner_SOURCES = tests/model/winner.cc
