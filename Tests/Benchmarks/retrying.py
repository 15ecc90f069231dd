"""What `workq retry`, `workq failed`, `workq peek` and `workq declare --recreate` are measured at."""

import json
import time
from collections.abc import Callable

from contest import Claim, Contest
from stage import BUILD, Failed, Queue, peak_memory, run, workq


def contests(scaled: Callable[[int], int]) -> dict[str, Callable[[], Contest]]:
    """By key; each is made, with its queues, when its turn has come."""
    return {
        "choose": lambda: choosing(scaled(4_000) * 10),
        "search": lambda: searching(scaled(100_000)),
        "causes": lambda: counting_causes(scaled(100_000)),
        "recreate": lambda: recreating(scaled(100_000)),
        "list": lambda: listing(scaled(100) * 10, scaled(100_000) * 10),  # last, because its tasks stay in the broker
    }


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


def recreating(count: int) -> Contest:
    """The time of a change of the default queue, beside that of the two moves which it needs."""
    queue, other = Queue("recreate"), Queue("recreate-other")

    def milliseconds(*commands: list[str]) -> Callable[[], float]:
        def turn() -> float:
            queue.fill(count)
            seconds = sum(run(command).seconds for command in commands)
            queue.has(count)
            return seconds * 1000

        return turn

    return Contest(
        {
            "recreate": milliseconds(workq("declare", queue.name, "--dead-letter", "--recreate", "--force")),
            "moves": milliseconds(workq("move", queue.name, other.name), workq("move", other.name, queue.name)),
        },
        [Claim(f"declare --recreate with {count:,} tasks / move there and back", "recreate", "moves", at_most=2)],
        times=0.5,
        warms_up=False,
    )


def expect_rows(count: int) -> None:
    """Fails unless the last table has so many tasks, whose bodies end with a quotation mark."""
    found = (BUILD / "table").read_text().count("'\n")
    if found != count:
        raise Failed(f"the table has {found} tasks instead of {count}")


def listing(few: int, many: int) -> Contest:
    """The time of `peek --all`, which reads only the head of a queue."""

    def milliseconds(count: int) -> Callable[[], float]:
        queue = Queue(f"list-{count}")
        queue.fill(count)

        def turn() -> float:
            result = run(workq("peek", queue.name, "--all"), stdout=BUILD / "table")
            expect_rows(10)
            queue.has(count)
            return result.seconds * 1000

        return turn

    what = f"peek --all on {many:,} waiting tasks / on {few:,}"
    return Contest({"many": milliseconds(many), "few": milliseconds(few)}, [Claim(what, "many", "few", at_most=1.5)])


def searching(count: int) -> Contest:
    """The time and memory of a search for the last task, beside the dry run of a purge with the same filter."""
    queue = Queue("search")

    def figures(*words: str) -> Callable[[], dict[str, float]]:
        def turn() -> dict[str, float]:
            queue.fill(count)
            started = time.perf_counter()
            memory = peak_memory(workq(*words, queue.name, "--all", "--grep", f"{count - 1:016d}"), stdout=BUILD / "table")
            seconds = time.perf_counter() - started
            expect_rows(1)
            queue.has(count)
            return {"time": seconds * 1000, "memory": memory}

        return turn

    what = f"peek --all --grep among {count:,} tasks"
    return Contest(
        {"peek": figures("peek"), "purge": figures("purge", "--dry-run")},
        [
            Claim(f"{what} / purge --dry-run", "peek.time", "purge.time", at_most=1),
            Claim(f"{what}: memory", "peek.memory", at_most=30, unit="MB"),
        ],
        times=0.5,
        warms_up=False,
    )


def counting_causes(count: int) -> Contest:
    """The time and memory of `failed` if each parked task has a cause of its own, beside one cause for all."""
    queue, failed = Queue("causes"), Queue("causes.failed")

    def figures(cause_count: int) -> Callable[[], dict[str, float]]:
        records = BUILD / f"{count}-tasks-with-{cause_count}-causes"
        with open(records, "w", encoding="ascii") as file:
            for number in range(count):
                column = "-".join(f"x{digit}" for digit in str(number % cause_count))
                line = f"2027-01-09 15:15:13 import[{number + 1000}]: unknown column {column}"
                headers = {"x-workq-exit-status": 1, "x-workq-error-line": line}
                print(json.dumps({"body": f"row{number}.csv", "headers": headers}), file=file)

        def turn() -> dict[str, float]:
            failed.empty()
            run(workq("publish", "--jsonl", "-q", failed.name), stdin=records)
            started = time.perf_counter()
            memory = peak_memory(workq("failed", queue.name, "--json"), stdout=BUILD / "table")
            seconds = time.perf_counter() - started
            found = json.loads((BUILD / "table").read_text())["samples"][0]["tasks"]
            if found != count // cause_count:
                raise Failed(f"the first cause has {found} tasks instead of {count // cause_count}")
            return {"time": seconds * 1000, "memory": memory}

        return turn

    what = f"failed with {count:,} different errors"
    return Contest(
        {"different": figures(count), "equal": figures(1)},
        [
            Claim(f"{what} / with equal errors", "different.time", "equal.time", at_most=1.2),
            Claim(f"{what}: memory", "different.memory", at_most=45, unit="MB"),
        ],
        times=0.5,
        warms_up=False,
    )
