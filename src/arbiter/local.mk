include src/arbiter/connection/local.mk
include src/arbiter/arbiterd/local.mk
include src/arbiter/arbiterctl/local.mk
