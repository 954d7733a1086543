import sys

from assent import CompareFailed, Op, Store

with Store(sys.argv[1]) as store:
    store.put("color", "blue")
    item = store.get("color")  # None if the key does not exist
    store.put("color", "red", if_version=item.version)
    try:
        store.put("color", "green", if_version=item.version)
    except CompareFailed:
        print("the color has changed to", store.get("color").value.decode())

    store.txn([Op.if_absent("jobs/1"), Op.put("jobs/1", "wash"), Op.put("jobs/2", "dry")])
    for item in store.scan("jobs/"):
        print(item.key.decode(), item.value.decode())
