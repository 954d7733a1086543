"""usage: leader.py NAME [ADDRESS]"""
import sys

from assent import LockLost, NotDone, Op, OutcomeUnknown, Store

name = sys.argv[1]
with Store(*sys.argv[2:]) as store:
    while True:
        try:
            with store.lock("leader", ttl=5) as lock:
                store.txn([Op.put("service/leader", name, attach_to=lock)])
                print("leading with number", lock.fencing_number, flush=True)
                while not lock.wait_lost(0.5):
                    step = store.get("service/step")
                    store.put("service/step", str(int(step.value) + 1 if step else 1), if_held=lock)
        except (LockLost, NotDone, OutcomeUnknown) as error:
            print("stepped down:", error, flush=True)
