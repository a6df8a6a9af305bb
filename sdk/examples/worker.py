"""A worker. Start it with `python worker.py`, and give it a job:

aspen job submit resize --data '{"width": 200}' --wait
"""

import aspen

worker = aspen.Worker(slots=4)


@worker.job("resize", retries=3, timeout=60)
def resize(data, job):
    width = data["width"]
    if width <= 0:
        raise aspen.DoNotRetry("the width must be positive")
    job.log("resizing to", width)
    job.progress(50, "scaling")
    return {"width": width, "height": width * 3 // 4}


if __name__ == "__main__":
    worker.run()
