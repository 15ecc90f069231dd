"""What `workq work` is measured at."""

import contextlib
import os
import re
import shutil
import signal
import statistics
import time
from pathlib import Path
from typing import Callable

from contest import Claim, Contest
from publishing import far_broker
from stage import BUILD, Failed, Queue, amqp, has_ended, limit, lines, pika, run, running, workq


def contests(scaled):
    """By key; each is made, with its queues, when its turn has come."""
    return {
        "tasks-1": lambda: fake_tasks(1, scaled(500)),
        "tasks-100": lambda: fake_tasks(100, scaled(20_000)),
        "tasks-1000": lambda: fake_tasks(1000, scaled(20_000)),
        "counts": lambda: counts(scaled(5_000), scaled(1_000)),
        "resident": lambda: resident(scaled(20_000), scaled(500), scaled(250)),
        "batch": lambda: batches(scaled(20_000)),
        "cat": lambda: cat(scaled(250)),
        "classic": lambda: beside_classic(scaled(250)),
        "true": lambda: spawning(scaled(500)),
        "beside-long": lambda: beside_long_task(scaled(500)),
        "large-prefetch": lambda: large_prefetch(50_000),
        "jobs": lambda: jobs(scaled(32)),
        "awaited": lambda: awaited(scaled(100), scaled(500), scaled(20_000)),
        "urgent": lambda: urgent(scaled(40)),
        "drain": draining,
        "output-dir": lambda: output_files(scaled(250)),
        "worker-memory": lambda: memory(scaled(100_000), scaled(1_000_000)),
        "idle": lambda: idling(scaled(60)),
    }


def seconds(queue, command_for, count, **options):
    """How long a program takes for so many tasks; all have to be acknowledged."""
    queue.fill(count)
    result = run(command_for(count), **options)
    queue.has(0)
    return result.seconds


def seconds_per_task(queue, command_for, count, **options):
    """A turn that measures the same without start and stop: what a run for one task takes is taken off."""
    starts = []

    def turn():
        starts.append(seconds(queue, command_for, 1, **options))
        rest = seconds(queue, command_for, count, **options) - statistics.median(starts)
        if rest <= 0:
            raise Failed(f"{count} tasks are too few to measure")
        return rest / (count - 1)

    return turn


FAKE_TARGETS = {1: (0.95, None), 100: (1.4, 10), 1000: (1.7, None)}  # against C, against pika


def fake_tasks(prefetch, count):
    """Tasks that are done at once, so that only the worker's own work is left."""
    queue = Queue("fake")

    def rate(command_for, tasks=count):
        per_task = seconds_per_task(queue, command_for, tasks)
        return lambda: 1 / per_task()

    def ours(*options):
        return lambda tasks: workq(
            "work", "--fake", "-q", queue.name, "--prefetch", prefetch, "--count", tasks, *options
        )

    def limits(batch):
        return lambda tasks: limit("limit-work", queue.name, tasks, prefetch, batch)

    contestants = {"workq": rate(ours()), "quiet": rate(ours("--quiet")), "limit": rate(limits(1))}
    what = f"tasks, prefetch {prefetch}"
    target, target_for_pika = FAKE_TARGETS[prefetch]
    claims = [
        Claim(f"{what} / C limit acking each", "workq", "limit", at_least=target, unit="/s"),
        Claim("  … workq --quiet / C limit acking each", "quiet", "limit", unit="/s"),
    ]
    if prefetch > 1:
        contestants["batch"] = rate(limits(prefetch // 2))
        claims.append(Claim("  … workq / C limit acking half of them at once", "workq", "batch", unit="/s"))
    if prefetch <= 100:
        by_pika = rate(lambda tasks: pika("worker", queue.name, "existing", prefetch, tasks), count // 2)
        contestants["pika"] = by_pika
        claims.append(
            Claim(f"{what} / pika's worker.py", "workq", "pika", at_least=target_for_pika, unit="/s")
        )
        claims.append(Claim("  … C limit acking each / pika's worker.py", "limit", "pika", unit="/s"))
    # With one task under way the processors may sleep between any two, or not: such rates vary much.
    return Contest(contestants, claims, times=5 if prefetch == 1 else 1)


def counts(many, spawned):
    """The instructions and system calls of the worker's whole process for each task, which a noisy machine does not change."""
    queue = Queue("counts")
    log = BUILD / "counts"
    callgrind = ["/usr/bin/valgrind", "--tool=callgrind", f"--callgrind-out-file={log}"], r"^summary: (\d+)"
    strace = ["/usr/bin/strace", "-c", "-U", "calls,name", "-o", str(log)], r"^ *(\d+) total"

    def per_task(counter, count, *options):
        tool, pattern = counter

        def turn():
            seconds(queue, lambda _: tool + workq("work", "-q", queue.name, "--quiet", "--count", count, *options), count)
            total = re.search(pattern, log.read_text(), re.MULTILINE)
            if not total:
                raise Failed(f"{tool[0]} has not written its count")
            return int(total[1]) / count

        return turn

    return Contest(
        {
            "one": per_task(callgrind, many, "--fake", "--prefetch", 1),
            "hundred": per_task(callgrind, many, "--fake", "--prefetch", 100),
            "resident": per_task(callgrind, many, "--resident", "--window", 100, "--", BUILD / "resident"),
            "true": per_task(callgrind, spawned, "--", "true"),
            "calls": per_task(strace, spawned, "--", "true"),
        },
        [
            Claim("instructions for a simulated task, prefetch 1", "one", at_most=35_000, unit=""),
            Claim("instructions for a simulated task, prefetch 100", "hundred", at_most=20_000, unit=""),
            Claim("  … for a task of work --resident --window 100", "resident", unit=""),
            Claim("  … for a task of work -- true", "true", unit=""),
            Claim("system calls for a task of work -- true", "calls", at_most=34, unit=""),
        ],
        times=0.3,
        warms_up=False,
    )


PYTHON_HELPER = """import json, os, sys
for line in sys.stdin: json.loads(line); os.write(3, b"0\\n")"""


def work_rate(queue, count, options, *command):
    """How many tasks a second a worker does, without its start and stop."""

    def command_for(tasks):
        return workq(
            "work", "-q", queue.name, "--quiet", "--count", tasks, *options, *(["--", *command] if command else [])
        )

    per_task = seconds_per_task(queue, command_for, count)
    return lambda: 1 / per_task()


def resident(many, single, spawned):
    """Commands that stay, against no command at all and against one process per task."""
    queue = Queue("resident")
    helper = BUILD / "resident"
    return Contest(
        {
            "fake": work_rate(queue, many, ["--fake", "--prefetch", 100]),
            "c": work_rate(queue, many, ["--resident", "--window", 100], helper),
            "python": work_rate(queue, many, ["--resident", "--window", 100], "python3", "-c", PYTHON_HELPER),
            "fake-1": work_rate(queue, single, ["--fake", "--prefetch", 1]),
            "c-1": work_rate(queue, single, ["--resident"], helper),
            "cat": work_rate(queue, spawned, [], "cat"),
        },
        [
            Claim("work --resident --window 100, in C / no command", "c", "fake", at_least=0.85, unit="/s"),
            Claim("  … in Python / no command", "python", "fake", at_least=0.4, unit="/s"),
            Claim("  … in C / work -- cat", "c", "cat", at_least=30, unit="/s"),
            Claim("work --resident, in C / no command, prefetch 1", "c-1", "fake-1", at_least=0.7, unit="/s"),
        ],
    )


def batches(count):
    queue = Queue("batch")
    command = ["sh", "-c", "cat >/dev/null"]
    return Contest(
        {
            "fake": work_rate(queue, count, ["--fake", "--prefetch", 1000]),
            "fake-500": work_rate(queue, count, ["--fake", "--prefetch", 500]),
            "batch": work_rate(queue, count, ["--batch", 500, "--prefetch", 1000], *command),
            "batch-500": work_rate(queue, count, ["--batch", 500], *command),
        },
        [
            Claim("work --batch 500 -- cat / no command, prefetch 1000", "batch", "fake", at_least=0.7, unit="/s"),
            Claim("  … prefetch 500, the default", "batch-500", "fake-500", unit="/s"),
        ],
    )


def cat(count):
    queue = Queue("cat")
    output = BUILD / "output"

    def rate(command_for):
        per_task = seconds_per_task(queue, command_for, count, stdout=output)

        def turn():
            rate = 1 / per_task()
            if output.stat().st_size != count * 16:
                raise Failed(f"{output.stat().st_size} bytes came out of cat, not {count * 16}")
            return rate

        return turn

    def ours(*options):
        return rate(lambda tasks: workq("work", "-q", queue.name, *options, "--count", tasks, "--", "cat"))

    return Contest(
        {
            "workq": ours(),
            "ten": ours("--prefetch", 10),
            "ahead": ours("--prefetch", 0),
            "amqp": rate(lambda tasks: amqp("consume", "-q", queue.name, "-c", tasks, "cat")),
            "fair": rate(lambda tasks: amqp("consume", "-q", queue.name, "-p", 1, "-c", tasks, "cat")),
            "limit": rate(lambda tasks: limit("limit-work", queue.name, tasks, 1, 1, "cat")),
        },
        [
            Claim("work -- cat / amqp-consume cat", "workq", "amqp", unit="/s"),
            Claim("  … work --prefetch 10 -- cat / amqp-consume cat", "ten", "amqp", unit="/s"),
            Claim("  … work --prefetch 0 -- cat / amqp-consume cat", "ahead", "amqp", unit="/s"),
            Claim("  … work -- cat / amqp-consume -p 1 cat", "workq", "fair", unit="/s"),
            Claim("  … work -- cat / C limit that runs cat", "workq", "limit", at_least=0.95, unit="/s"),
            Claim("  … C limit that runs cat / amqp-consume cat", "limit", "amqp", unit="/s"),
        ],
        times=6,  # the differences are a few percent, which only many short turns tell from the machine's noise
    )


def beside_classic(count: int) -> Contest:
    """What a classic queue would gain, which delivers the next task without waiting until an ack is on disk."""
    default, classic = Queue("default"), Queue("classic", options=["--type", "classic"])
    return Contest(
        {
            "default": work_rate(default, count, [], "cat"),
            "classic": work_rate(classic, count, [], "cat"),
            "default-10": work_rate(default, count, ["--prefetch", 10], "cat"),
            "classic-10": work_rate(classic, count, ["--prefetch", 10], "cat"),
        },
        [
            Claim("work -- cat, default queue / classic queue", "default", "classic", unit="/s"),
            Claim("  … with --prefetch 10", "default-10", "classic-10", unit="/s"),
        ],
        times=2,
    )


def spawning(count):
    queue = Queue("true")

    def command_for(tasks):
        return workq("work", "-q", queue.name, "--count", tasks, "--", "/bin/true")

    def limit_for(tasks):
        return limit("limit-work", queue.name, tasks, 1, 1, "/bin/true")

    ours, limits = seconds_per_task(queue, command_for, count), seconds_per_task(queue, limit_for, count)

    return Contest(
        {
            "workq": lambda: ours() * 1000,
            "limit": lambda: limits() * 1000,
            "spawn": lambda: run(limit("limit-spawn", count, "/bin/true")).seconds / count * 1000,
        },
        [
            Claim(
                "a task of work -- /bin/true − posix_spawn, waitpid",
                "workq", "spawn", at_most=0.25, compare="difference",
            ),
            Claim("  … a task of the C limit that runs it − the same", "limit", "spawn", compare="difference"),
        ],
    )  # fmt: skip


def beside_long_task(count: int) -> Contest:
    """Short tasks beside a long one, whose hold puts each of their acks into a transaction (up to RabbitMQ 4.2)."""
    alone, beside = Queue("alone"), Queue("beside")
    program = BUILD / "task"

    def rate(queue: Queue, pid: int) -> float:
        os.kill(pid, signal.SIGSTOP)
        run(limit("limit-publish", queue.name, 1000), stdin=lines(count, 16))
        os.kill(pid, signal.SIGCONT)
        return count / queue.has(0, consumers=1, timeout=120).seconds

    def turn() -> dict[str, float]:
        alone.empty()
        beside.fill(1)
        program.unlink(missing_ok=True)
        program.write_text("#!/bin/sh\nexec sleep 1h\n")
        program.chmod(0o755)
        with (
            running(workq("work", "-q", alone.name, "--", program)) as first,
            running(workq("work", "-q", beside.name, "-j", 2, "--grace", 0, "--", program)) as second,
        ):
            time.sleep(32)  # until the long task is held
            program.unlink()
            program.symlink_to("/bin/true")
            pairs = [(rate(alone, first), rate(beside, second)) for _ in range(5)]
            time.sleep(1)  # for the last task to be acknowledged
        alone.has(0)
        beside.has(1)
        return {name: statistics.median(rates) for name, rates in zip(("alone", "beside"), zip(*pairs))}

    return Contest(
        {"workq": turn},
        [Claim("work -- true beside a long task / without one", "workq.beside", "workq.alone", at_least=0.8, unit="/s")],
        times=0.3,
        warms_up=False,
    )


MILLISECOND_HELPER = """import os, sys, time
time.sleep(31)  # until the tasks are held
for line in sys.stdin: time.sleep(0.001); os.write(1, b"."); os.write(3, b"0\\n")"""


def large_prefetch(count: int) -> Contest:
    """Tasks of 1 ms among many held ones, all of which the broker sorts for each round of acks (up to RabbitMQ 4.2).

    The count is not scaled, because the tasks must outlast the measurement."""
    queue = Queue("large-prefetch")
    output = BUILD / "output"

    def rate(prefetch: int, *options: str) -> Callable[[], float]:
        helper = ["--resident=lines", "--", "python3", "-c", MILLISECOND_HELPER]

        def turn() -> float:
            queue.fill(count)
            with running(workq("work", "-q", queue.name, "--prefetch", prefetch, *options, *helper), stdout=output):
                time.sleep(33)
                done_before = output.stat().st_size
                time.sleep(15)
                done = output.stat().st_size - done_before
            queue.has(count - output.stat().st_size)
            return done / 15

        return turn

    obeying = "--obey-consumer-timeout"
    return Contest(
        {"many": rate(10_000), "many-obeying": rate(10_000, obeying), "all": rate(0), "all-obeying": rate(0, obeying)},
        [
            Claim(f"held tasks of 1 ms, prefetch 10,000 / with {obeying}", "many", "many-obeying", at_least=0.7, unit="/s"),
            Claim("  … prefetch 0", "all", "all-obeying", at_least=0.7, unit="/s"),
        ],
        times=0.1,
        warms_up=False,
    )


def jobs(count):
    queue = Queue("jobs")

    def rate(jobs, tasks):
        command = workq("work", "-q", queue.name, "-j", jobs, "--count", tasks, "--", "sleep", "0.1")
        return lambda: tasks / seconds(queue, lambda _: command, tasks)

    return Contest(
        {"one": rate(1, count), "many": rate(16, count * 16)},
        [Claim("work -j 16 -- sleep 0.1 / -j 1", "many", "one", at_least=15, unit="/s")],
        times=0.5,
        warms_up=False,
    )


def awaited(slow, spawned, simulated):
    """What it costs a worker that `publish --wait` waits for its tasks: each ack waits for a confirm."""
    queue = Queue("awaited")

    def time_per_task(count, is_awaited, *options):
        def turn():
            queue.empty()
            waiting = ["--wait"] if is_awaited else []
            with running(workq("publish", "-q", queue.name, "-l", "-f", lines(count, 16), *waiting)) as publisher:
                queue.has(count)
                result = run(workq("work", "-q", queue.name, "--quiet", "--count", count, *options))
                if not has_ended(publisher, 30):
                    raise Failed("workq publish has not ended with its tasks")
            queue.has(0)
            return result.seconds * 1000 / count

        return turn

    work = {
        "slow": (slow, ["--", "sleep", "0.05"]),
        "true": (spawned, ["--", "true"]),
        "fake": (simulated, ["--fake", "--prefetch", 100]),
    }
    contestants = {}
    for name, (count, options) in work.items():
        contestants[name] = time_per_task(count, False, *options)
        contestants[f"awaited-{name}"] = time_per_task(count, True, *options)
    return Contest(
        contestants,
        [
            Claim("a task of 50 ms, with publish --wait / without", "awaited-slow", "slow", at_most=1.05),
            Claim("  … a task of work -- true, with − without", "awaited-true", "true", compare="difference"),
            Claim("  … no command, prefetch 100, with / without", "awaited-fake", "fake"),
        ],
        times=0.5,
        warms_up=False,
    )


def urgent(count):
    """How long tasks wait for their start while there are others, less urgent, for four workers."""
    high, low = Queue("urgent"), Queue("bulk")
    waits = BUILD / "waits"
    script = f'read t; [ $WORKQ_QUEUE != {high.name} ] || echo $(($(date +%s%N) - t)) >>{waits}; sleep 0.05'

    def turn(workers, is_far=False):
        def wait():
            high.empty()
            low.fill(count * 10)
            waits.write_text("")
            with contextlib.ExitStack() as stack:
                url = stack.enter_context(far_broker()) if is_far else None
                for options in workers:
                    command = workq("work", "--quiet", *options, "--", "sh", "-c", script)
                    stack.enter_context(running(command, url=url))
                time.sleep(0.3)  # all have begun
                for _ in range(count):
                    run(workq("publish", "-q", high.name, time.time_ns()))
                    time.sleep(0.06)
            found = [int(line) / 1e6 for line in waits.read_text().split()]
            if len(found) != count:
                raise Failed(f"{len(found)} of {count} urgent tasks were run")
            return statistics.median(found)

        return wait

    one = [["-q", high.name, "--also", low.name]] * 4
    each = [["-q", high.name]] * 2 + [["-q", low.name]] * 2
    what = "an urgent task's wait, four work --also"
    return Contest(
        {"one": turn(one), "each": turn(each), "far": turn(one, True), "far-each": turn(each, True)},
        [
            Claim(f"{what} − two workers for each queue", "one", "each", at_most=25, compare="difference"),
            Claim("  … the same, with the broker 20 ms away", "far", "far-each", compare="difference"),
        ],
        times=0.5,
    )


def memory(few, many):
    """The memory's high-water mark before the first task, and after few and many of them."""
    queue = Queue("worker-memory")

    def peak(pid):
        status = Path(f"/proc/{pid}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) / 1024

    def work_on(count, pid):
        run(limit("limit-publish", queue.name, 1000), stdin=lines(count, 16), timeout=1800)
        queue.has(0, consumers=1, timeout=600)
        return peak(pid)

    def turn():
        queue.empty()
        with running(workq("work", "--fake", "-q", queue.name, "--prefetch", 100)) as pid:
            queue.has(0, consumers=1)
            idle = peak(pid)
            figures = {"idle": idle, "few": work_on(few, pid), "many": work_on(many - few, pid)}
            time.sleep(1)  # for the last 100 to be acknowledged: else they come back, and it fails
        queue.has(0)
        return figures

    return Contest(
        {"workq": turn},
        [
            Claim("memory of an idle worker", "workq.idle", at_most=12, unit="MB"),
            Claim(f"memory of a worker after {many:,} tasks, peak", "workq.many", at_most=12, unit="MB"),
            Claim(f"memory after {many:,} tasks / after {few:,}", "workq.many", "workq.few", at_most=1.1, unit="MB"),
        ],
        times=0.1,
        warms_up=False,
    )


def idling(duration):
    queue = Queue("idle")

    def cpu(pid):
        threads = Path(f"/proc/{pid}/task").glob("*/schedstat")
        return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e6

    def turn():
        queue.empty()
        with running(workq("work", "--fake", "-q", queue.name)) as pid:
            queue.has(0, consumers=1)
            before = cpu(pid)
            time.sleep(duration)
            used = cpu(pid) - before
            queue.has(0, consumers=1)
        queue.has(0)
        return used

    return Contest(
        {"workq": turn},
        [Claim(f"processor time of an idle worker in {duration} s", "workq", at_most=20)],
        times=0.1,
        warms_up=False,
    )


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
    queue, directory = Queue("output"), BUILD / "output-dir"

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
