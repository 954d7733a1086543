EXTRA_DIST += src/etcd/rpc/call.h src/etcd/rpc/call_statistics.h \
	src/etcd/rpc/duration_histogram.h src/etcd/rpc/network.h src/etcd/rpc/worker.h
