"""Measures how many events a second one thread puts into a bus in memory, until all are stored.

Install a release build as the README says, then run: python bus_rate.py [MILLIONS]
"""

import sys
import time

from aspen.blocking import Bus

BATCH = [b'{"sensor":"roof","number":%6d,"celsius":21.5,"unit":"degree"}' % number for number in range(1000)]
batches = 1000 * int(sys.argv[1] if sys.argv[1:] else 20)

with Bus.start() as bus:
    begun = time.perf_counter()
    for _ in range(batches):
        bus.ingest_many(BATCH)
    bus.flush()
    seconds, stored = time.perf_counter() - begun, bus.stats()["dispatched"]
assert stored == batches * len(BATCH), f"only {stored} events were stored"
print(f"{stored / seconds:,.0f} events/s, of {len(BATCH[0])} bytes in batches of {len(BATCH)}")
