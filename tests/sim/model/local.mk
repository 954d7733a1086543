# Model checkers for parts of the protocol. Without options, each program runs a short search.
check_PROGRAMS += tests/sim/model/arbitration
tests_sim_model_arbitration_CPPFLAGS = -DNODES=2 -DARBITERS=1
tests_sim_model_arbitration_SOURCES = tests/sim/model/arbitration.cc \
	tests/sim/model/rules.h tests/sim/model/schedules.h tests/sim/model/state.h \
	tests/sim/model/steps.h

check_PROGRAMS += tests/sim/model/histories
tests_sim_model_histories_SOURCES = tests/sim/model/histories.cc

check_PROGRAMS += tests/sim/model/reverts
tests_sim_model_reverts_SOURCES = tests/sim/model/reverts.cc

check_PROGRAMS += tests/sim/model/winner
tests_sim_model_winner_SOURCES = tests/sim/model/winner.cc

check_PROGRAMS += tests/sim/model/device
tests_sim_model_device_SOURCES = tests/sim/model/device.cc
