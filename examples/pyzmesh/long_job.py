# Does long jobs of the queue "videos", and survives the loss of a node. Run `zmesh dev`, then:
#   python3 long_job.py [127.0.0.1:5565 127.0.0.1:5575]
#   zmesh push videos 120 --ack
import sys
import time

import pyzmesh


def encode(task: pyzmesh.Task) -> None:
    print("started", task.id, flush=True)
    time.sleep(float(task.body[0]))


with pyzmesh.Client(sys.argv[1:] or ["127.0.0.1:5565", "127.0.0.1:5575"]) as mesh:
    # After SIGTERM, a running job has ten minutes to finish.
    mesh.work("videos", encode, grace=600)
