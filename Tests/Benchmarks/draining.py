"""What the end of a drain costs, and what `--output-dir` costs for each task."""

import shutil
from collections.abc import Callable

from contest import Claim, Contest
from stage import BUILD, Queue, run, workq
from working import seconds_per_task


def contests(scaled: Callable[[int], int]) -> dict[str, Callable[[], Contest]]:
    """By key; each is made, with its queues, when its turn has come."""
    return {"drain": draining, "output-dir": lambda: output_files(scaled(250))}


def draining() -> Contest:
    """The time of a drain without tasks, beside that of a worker which exits after the same 20 ms without any count."""
    plain, retried = Queue("drain"), Queue("drain-retried")
    # Five attempts create four retry queues, and the list of queues.
    retried.fill(1)
    attempts = ("--retry-delay", "10ms", "--", "sh", "-c", "test $WORKQ_ATTEMPT = 5")
    run(workq("work", retried.name, "--quiet", "--drain", "--wait-for-retries", *attempts))

    def milliseconds(queue: Queue, *limit: str) -> Callable[[], float]:
        return lambda: run(workq("work", queue.name, *limit, "--", "true")).seconds * 1000

    return Contest(
        {
            "plain": milliseconds(plain, "--drain"),
            "retried": milliseconds(retried, "--drain"),
            "idle": milliseconds(plain, "--idle-timeout", "20ms"),
        },
        [
            Claim("work --drain on an empty queue − --idle-timeout 20ms", "plain", "idle", at_most=30, compare="difference"),
            Claim("… with four empty retry queues", "retried", "idle", at_most=300, compare="difference"),
        ],
        times=3,
    )


def output_files(count: int) -> Contest:
    """Tasks per second with a file for each task, which is synced before the ack."""
    queue, directory = Queue("output"), BUILD / "output"

    def rate(*options: object) -> Callable[[], float]:
        per_task = seconds_per_task(
            queue, lambda tasks: workq("work", queue.name, "--count", tasks, *options, "--", "cat"), count
        )

        def turn() -> float:
            shutil.rmtree(directory, ignore_errors=True)
            return 1 / per_task()

        return turn

    return Contest(
        {
            "files": rate("--output-dir", directory),
            "plain": rate(),
            "files-8": rate("-j", 8, "--output-dir", directory),
            "plain-8": rate("-j", 8),
        },
        [
            Claim("work --output-dir -- cat / without it", "files", "plain", unit="/s"),
            Claim("… with -j 8", "files-8", "plain-8", unit="/s"),
        ],
    )
