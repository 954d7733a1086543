"""assent-etcd: the part of etcd's v3 JSON interface that Patroni and tooz use, kept by a group of assent. One runs on each node.

    request ─► server ─► rights ─► calls ─► group ─► assentd … ─► replica on every node ─► store ─► disk
                                     └─► watches ◄───────────────────┤
                                                  leases, fencing ◄──┘

messages   etcd's requests and answers as JSON        server    HTTP and TLS
store      the replicated state, in memory            rights    who asks, and what they may do
disk       the same in SQLite, and snapshots          calls     from a request to a read or a write
replica    the application that assentd talks to      watches   changes as a stream
group      the client that talks to assentd           leases    expiry, and a host that leaves in order
config     the configuration file                     fencing   a host that is known to be off
"""
