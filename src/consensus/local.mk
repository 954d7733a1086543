include src/consensus/core/local.mk
include src/consensus/transport/local.mk
include src/consensus/wire/local.mk
include src/consensus/ledger/local.mk
include src/consensus/repair/local.mk
