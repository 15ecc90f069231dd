"""What `workq retry` is measured at."""

from collections.abc import Callable

from contest import Claim, Contest
from stage import Queue, run, workq


def contests(scaled: Callable[[int], int]) -> dict[str, Callable[[], Contest]]:
    """By key; each is made, with its queues, when its turn has come."""
    return {"choose": lambda: choosing(scaled(4_000) * 10)}


def choosing(count: int) -> Contest:
    """Parked tasks read per second. A filter holds the other tasks, among which the broker searches for each ack."""
    queue, failed = Queue("choose"), Queue("choose.failed")

    def rate(moved: int, *options: str) -> Callable[[], float]:
        def turn() -> float:
            queue.empty()
            failed.fill(count, size=17)  # a body is its number and an x, so every tenth ends with "0x"
            result = run(workq("retry", queue.name, *options))
            queue.has(moved)
            failed.has(count - moved)
            return count / result.seconds

        return turn

    what = f"retry --grep for a tenth of {count:,} tasks / retry of all"
    return Contest(
        {"tenth": rate(count // 10, "--grep", "0x"), "all": rate(count)},
        [Claim(what, "tenth", "all", at_least=1, unit="/s")],
        times=0.5,
        warms_up=False,
    )
