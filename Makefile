# workq: what there is to do. `make` alone lists it.

PREFIX ?= /usr/local
DESTDIR ?=
# "static" needs nothing of the machine it runs on; "dynamic" uses its librabbitmq and OpenSSL.
LINK ?= static
UNIT_DIR ?= $(PREFIX)/lib/systemd/system
ZSH_DIR ?= $(PREFIX)/share/zsh/site-functions

BUILD_PACKAGES = librabbitmq-dev libssl-dev pkg-config
BROKER_PACKAGES = rabbitmq-server
TEST_PACKAGES = amqp-tools openssl python3 python3-pika mandoc strace bsdutils procps binutils zsh fish tmux \
  bash-completion nodejs systemd jq curl shellcheck
FRESH_PACKAGES = mmdebstrap debian-archive-keyring
PACKAGE_PACKAGES = debhelper dpkg-dev fakeroot lintian systemd-container $(FRESH_PACKAGES)
BENCH_PACKAGES = amqp-tools gcc libc6-dev python3 python3-pika gnuplot-nox time valgrind strace

# "address" or "thread": the tests, and the program that they run, are watched by that sanitizer, and built in a
# directory of their own.
SANITIZE ?=
# 1: a build of the tests that is faster from nothing and slower after a change, in a directory of its own.
export WHOLE ?=
export WORKQ_WHOLE = $(filter 1,$(WHOLE))
export BUILD = .build$(if $(SANITIZE),/$(SANITIZE))$(if $(WORKQ_WHOLE),/whole)
export TEST_FLAGS = --scratch-path $(BUILD)$(if $(SANITIZE), --sanitize=$(SANITIZE))
BUILD_FLAGS = $(if $(WORKQ_WHOLE),-debug-info-format none -Xswiftc -index-ignore-system-modules)
# 1: a test that fails beside others does not run once more, alone, and the warnings of any Swift are errors.
export STRICT ?=
# RABBITMQ=4.3 runs a suite on that version instead of the installed one. Only the command line sets it.
export WORKQ_TEST_RABBITMQ = $(if $(filter command,$(origin RABBITMQ)),$(RABBITMQ))
# A later Swift than that of Package.swift may have new warnings, which must not fail a user's `make test`.
OLDEST_SWIFT = $(shell sed -n '1s/.*swift-tools-version: //p' Package.swift)
FOUND_SWIFT = $(shell swift --version 2>/dev/null | sed -n 's/.*Swift version \([0-9]*\.[0-9]*\).*/\1/p')
FAILS_ON_WARNINGS = $(filter-out 0,$(STRICT))$(filter $(OLDEST_SWIFT),$(FOUND_SWIFT))
# LeakSanitizer is a tracer, and so is strace, which some tests use.
export ASAN_OPTIONS ?= detect_leaks=0

# OpenSSL's static libraries need others, which ones depends on the system: Debian 13's compress by zlib and zstd.
OPENSSL_LIBRARIES = $(filter -l%,$(shell pkg-config --static --libs openssl))
LINK_FLAGS_static = --static-swift-stdlib -Xswiftc -static-executable $(addprefix -Xlinker ,$(OPENSSL_LIBRARIES))
LINK_FLAGS_dynamic = --static-swift-stdlib
# Functions with the same code are linked once ("icf"), which saves 0.4 MiB of each worker's memory. gold and lld can do that, and
# GNU ld cannot, so an empty program is linked first. With a section for each function, the linker can also leave out unused ones.
ICF = -Xlinker --icf=safe
SUPPORTED_ICF = $(shell probe=$$(mktemp -d) && swiftc $(ICF) -o "$$probe/empty" - </dev/null &>/dev/null && echo $(ICF); rm -r "$$probe")
SMALL_FLAGS = -Xlinker -s $(SUPPORTED_ICF) -Xswiftc -Xfrontend -Xswiftc -function-sections
# An optimised build leaves out `assert` unless it has these flags.
KEEP_ASSERTIONS = -Xswiftc -assert-config -Xswiftc Debug
SWIFTPM = Tests/Scripts/swiftpm
RELEASE = .build/release/workq
PACKAGES = .build/packages
BROKERS = .build/brokers
TARGET = $(DESTDIR)$(PREFIX)
DOC_DIR = $(TARGET)/share/doc/workq
DOCS = README.md CHANGELOG.md $(wildcard docs/*)
EXAMPLES = example.env alerts.yml
DIRECTORIES = "$(TARGET)/bin" "$(TARGET)/share/man/man1" "$(TARGET)/share/man/man7" \
  "$(TARGET)/share/bash-completion/completions" "$(TARGET)/share/fish/vendor_completions.d" \
  "$(DESTDIR)$(ZSH_DIR)" "$(DESTDIR)$(UNIT_DIR)" "$(DOC_DIR)/docs" "$(DOC_DIR)/examples"
# A user's own installation needs no /etc/workq.
ETC_IS_CLOSED = { [ -e "$(DESTDIR)/etc" ] && [ ! -w "$(DESTDIR)/etc" ]; }
VERSION := $(shell sed -n 's/.*current = "\(.*\)"/\1/p' Sources/workq/Version.swift)
ARCHIVE = workq-$(VERSION)-linux-$(shell uname -m)
PACKAGE = workq_$(VERSION)_$(shell dpkg --print-architecture 2>/dev/null).deb
MAN_PAGES = $(notdir $(wildcard man/*.[1-9]))
SCRIPTS = $(addprefix Tests/Scripts/,run all size make-broker install-packages) Tests/Demo/demo Tests/Demo/recording .ci/run \
  $(addprefix Tests/TestSupport/,broker run-with-broker certificates) \
  $(addprefix packaging/,build-archive build-deb directories try-packages try-page)
SHELLCHECKED_SCRIPTS = packaging/machine packaging/try-service packaging/try-desktop packaging/fresh-system \
  Tests/Scripts/coverage Tests/Scripts/in-container $(SWIFTPM) Tests/Benchmarks/instructions

.DEFAULT_GOAL = help
.PHONY: help deps deps-build deps-test deps-package deps-recording deps-bench demo recording broker bench soak day build \
  build-tests release release-check simulate test test-slow test-faults test-version test-all test-unit test-one test-package test-speed coverage record \
  test-fresh record-help man completions format lint size install uninstall deb dist packages needs-version clean
.NOTPARALLEL:

# Prints the heading $(1), and the descriptions of the targets $(2).
describe = printf '%b:\n' '$(1)'; for target in $(2); do \
  printf '  make %-14s %s\n' $$target "$$(sed -n "s/^$$target:.*\#\# //p" Makefile)"; done

help:
	@$(call describe,To use workq,demo test broker release install uninstall clean)
	@$(call describe,\nTo change it,build test-unit test-one format lint record)
	@$(call describe,\nTo test more,test-slow test-faults test-version test-package test-fresh test-all simulate soak day)
	@$(call describe,\nTo measure,bench test-speed coverage size)
	@$(call describe,\nTo package and release,deb dist packages recording release-check)
	@$(call describe,\nTo install dependencies in advance,deps deps-test deps-package deps-recording deps-bench)

demo: deps release ## build workq, and watch a demonstration for a minute
	@echo "starting a private RabbitMQ, which takes about ten seconds ..."
	@Tests/TestSupport/broker run Tests/Demo/demo

recording: deps-recording release ## record the animation in README.md, from a real run
	@Tests/TestSupport/broker run Tests/Demo/recording

# It has a process group of its own, because make would report Ctrl-C as an error. It also ends when make does.
broker: deps release ## start a private RabbitMQ, and print the WORKQ_URL to set
	@echo "starting a private RabbitMQ, which takes about ten seconds ..."
	@set -m; make=$$PPID Tests/TestSupport/broker run sh -c 'echo "In a second terminal, paste these lines:"; \
	  echo "  export WORKQ_URL=$$AMQP_URL"; echo "  export PATH=\"$(CURDIR)/.build/release:\$$PATH\""; \
	  echo "Then try:"; echo "  workq publish First message."; echo "  workq work"; \
	  echo "To stop the broker and delete its tasks, press Ctrl-C here."; \
	  exec tail --pid=$$make -f /dev/null' || [ $$? = 130 ]

test: ## check the sources, and run the tests on a private broker, in 6 minutes after their build (RABBITMQ=, STRICT=1, SANITIZE=)
	@missing=$$(Tests/Scripts/install-packages --missing $(BUILD_PACKAGES) $(BROKER_PACKAGES) $(TEST_PACKAGES)) || exit 1; \
	echo "On two cores, this takes 6 minutes$$([ -e $(BUILD)/debug ] || echo ', and this time 9 more to build the tests')."; \
	[ -z "$$missing" ] || echo "First, it installs these packages, which takes a minute: $$missing."
	@$(MAKE) --no-print-directory deps-test
	@lint=0 tests=0; $(MAKE) --no-print-directory lint || lint=1; $(MAKE) --no-print-directory build-tests || exit 1; \
	WORKQ_TEST_SLOW=0 Tests/Scripts/run live --skip '^FaultTests[.]' || tests=1; \
	[ $$lint = 0 ] || echo "'make lint' has failed: see its messages above the tests"; exit $$((lint | tests))

test-slow: deps-test build-tests ## run the tests that 'make test' leaves out for their time, such as the saved stories
	@WORKQ_TEST_SLOW=1 Tests/Scripts/run slow --skip '^FaultTests[.]'

test-faults: deps-test build-tests release ## test the release build with faults of brokers, clusters and networks, in 6 minutes
	@WORKQ_BINARY="$(CURDIR)/$(RELEASE)" Tests/Scripts/run faults --filter '^FaultTests[.]'

test-version: deps-test build-tests release ## run the tests that depend on the version on one RabbitMQ (RABBITMQ=3.13; NAME=, ALL=1)
	@WORKQ_BINARY="$(CURDIR)/$(RELEASE)" Tests/Scripts/run 'rabbitmq-$(RABBITMQ)' $(if $(NAME),--filter '$(NAME)')

test-speed: release ## count the instructions of a publish and a task, and fail at 10 % more than is stored (RECORD=1)
	@Tests/Scripts/install-packages $(BROKER_PACKAGES) valgrind
	@Tests/TestSupport/broker run Tests/Benchmarks/instructions

test-fresh: ## run 'make test' on HEAD in a fresh Debian 13, as under Docker (as root; ALL=1: also the demo, a user with sudo, Debian 12)
	@Tests/Scripts/install-packages $(FRESH_PACKAGES)
ifeq ($(filter-out 0,$(ALL)),)
	Tests/Scripts/in-container trixie root 'make test'
else
	Tests/Scripts/in-container trixie user 'make demo && sudo make install && make test packages && sudo make uninstall'
	Tests/Scripts/in-container bookworm root 'make demo test'
endif

test-all: export WHOLE = 1
test-all: ## run the suites on RabbitMQ 4.3, and test the package and older versions (as root; ALL=1: everything)
	@Tests/Scripts/install-packages $(BUILD_PACKAGES) $(BROKER_PACKAGES) $(TEST_PACKAGES) $(PACKAGE_PACKAGES) valgrind
	@Tests/Scripts/all

coverage: deps-test ## measure which lines the unit and live tests run, in 20 minutes
	@Tests/Scripts/coverage

simulate: deps-build ## test random faults in a simulation for a minute (SECONDS=; SEED=N repeats one run, SHORTEN=N shortens it)
	@for product in workq simulate SimulatedCalls; do \
	  WORKQ_SIMULATION=1 $(SWIFTPM) build -c release $(KEEP_ASSERTIONS) --scratch-path .build/simulation --product $$product || exit 1; done
	@.build/simulation/release/simulate $(if $(SEED),seed $(SEED),$(if $(SHORTEN),shorten $(SHORTEN),$(or $(SECONDS),60)))

test-unit: export WORKQ_UNITS = 1
test-unit: deps-test build-tests ## run the tests that need no broker
	$(SWIFTPM) test --skip-build $(TEST_FLAGS)

test-one: build-tests ## run only the tests whose suite or name matches NAME, with a broker
	@test -n '$(NAME)' || { echo "no test named (for example: make test-one NAME='WorkTests/.*dot')"; exit 1; }
	@Tests/Scripts/run one --filter '$(NAME)'

test-package: packages ## install, run and remove the package and the archive in a fresh system, and test the unit under systemd
	packaging/try-packages $(PACKAGES)/$(PACKAGE) $(PACKAGES)/$(ARCHIVE) $(PACKAGES)

# Of the build's lines of progress, every hundredth is shown.
build-tests:
	@set -o pipefail; WORKQ_SIMULATION=1 $(SWIFTPM) build --build-tests $(TEST_FLAGS) $(BUILD_FLAGS) \
	  $(if $(FAILS_ON_WARNINGS),-Xswiftc -warnings-as-errors) \
	  | while IFS= read -r line; do [[ $$line == \[[0-9]*/* ]] && ((++steps % 100)) || printf '%s\n' "$$line"; done

record: record-help man completions ## update all generated files: expected help, manual, completions, benchmark figures

record-help: build-tests
	RECORD=1 $(SWIFTPM) test --skip-build $(TEST_FLAGS) --filter CommandTests.HelpTests

# One test writes the pages, because tests run beside each other.
man: build-tests
	RECORD=1 $(SWIFTPM) test --skip-build $(TEST_FLAGS) --filter ManualTests.GeneratedFileTests
	Tests/Scripts/write-manual

completions: build-tests
	$(BUILD)/debug/workq --generate-completion-script bash >completions/workq.bash
	$(BUILD)/debug/workq --generate-completion-script zsh >completions/_workq
	$(BUILD)/debug/workq --generate-completion-script fish >completions/workq.fish

bench: RABBITMQ ?= 4.3
bench: deps-bench release ## compare speed and memory with C, amqp-tools and pika (as root; RABBITMQ=4.3, ROUNDS=, ONLY=, SCALE=)
	@Tests/Scripts/make-broker '$(RABBITMQ)' '$(CURDIR)/$(BROKERS)/$(RABBITMQ)'
	@WORKQ_BROKER_ROOT='$(CURDIR)/$(BROKERS)/$(RABBITMQ)' Tests/TestSupport/broker run Tests/Benchmarks/bench

soak: deps-bench release ## publish and run tasks for an hour over a failing network, and measure memory (MINUTES=)
	@MINUTES=$(MINUTES) Tests/TestSupport/broker run Tests/Soak/soak

day: deps-bench release ## run workers for an hour while users, commands, nodes and tasks cause trouble (MINUTES=)
	@MINUTES=$(MINUTES) Tests/TestSupport/broker run Tests/Soak/day

build: ## build .build/debug/workq, for debugging
	$(SWIFTPM) build

# The linker's warnings that static programs look names up through shared files are known and harmless. GNU ld
# precedes each with a line that names the function.
release: deps-build ## build .build/release/workq, for use
	$(SWIFTPM) build -c release --product workq -debug-info-format none $(LINK_FLAGS_$(LINK)) $(SMALL_FLAGS) 2>&1 \
	  | grep --line-buffered -v 'in statically linked applications requires at runtime\|is dangerous, better use\|: in function .*:$$' ; \
	exit $${PIPESTATUS[0]}

deps-build:
	@Tests/Scripts/install-packages --build $(BUILD_PACKAGES)

deps: ## install the packages for building and the demo (Debian, Ubuntu)
	@Tests/Scripts/install-packages $(BUILD_PACKAGES) $(BROKER_PACKAGES)

deps-test: ## install the packages for building, the demo and the tests
	@Tests/Scripts/install-packages $(BUILD_PACKAGES) $(BROKER_PACKAGES) $(TEST_PACKAGES)
	@Tests/Scripts/unpack-package .build/prometheus promtool prometheus

deps-package: ## install the packages for building and packaging
	@Tests/Scripts/install-packages $(BUILD_PACKAGES) $(PACKAGE_PACKAGES)

deps-recording: ## install the packages for the demo and its recording
	@Tests/Scripts/install-packages $(BUILD_PACKAGES) $(BROKER_PACKAGES) tmux bsdutils termtosvg

deps-bench: ## install the packages for the demo and the benchmark
	@Tests/Scripts/install-packages $(BUILD_PACKAGES) $(BROKER_PACKAGES) $(BENCH_PACKAGES)

format: ## format the sources
	swift format -i --parallel -r Sources Tests Package.swift

lint: ## check sources, scripts and man pages, and say how to correct them
	@cures=; check() { "$${@:2}" || cures+="  $$1"$$'\n'; }; \
	check 'make format, and change what it leaves' \
	  swift format lint $(if $(FAILS_ON_WARNINGS),--strict) --parallel -r Sources Tests Package.swift; \
	check 'change the lines that Tests/Scripts/lint names' Tests/Scripts/lint; \
	for script in $(SCRIPTS); do check "correct $$script" bash -n $$script; done; \
	check 'change the lines that shellcheck names' shellcheck $(SHELLCHECKED_SCRIPTS); \
	for page in $(wildcard man/*.[1-9]); do check "correct $$page, then make record" mandoc -Tlint -W warning $$page; done; \
	check 'make record' Tests/Scripts/write-manual --check; \
	[ -z "$$cures" ] || { printf '\nto correct this:\n%s' "$$cures"; exit 1; }

size: ## count the lines of code in each folder of Sources
	@Tests/Scripts/size

install: ## install the release build below PREFIX (and DESTDIR)
	@test -x $(RELEASE) || { echo "nothing to install yet (run: make release)"; exit 1; }
	packaging/directories create $(DIRECTORIES)
	install -Dm755 $(RELEASE) "$(TARGET)/bin/workq"
	for page in $(MAN_PAGES); do \
	  install -Dm644 man/$$page "$(TARGET)/share/man/man$${page##*.}/$$page" || exit 1; done
	ln -sf workq-move.1 "$(TARGET)/share/man/man1/workq-retry.1"
	install -Dm644 completions/workq.bash "$(TARGET)/share/bash-completion/completions/workq"
	install -Dm644 completions/_workq "$(DESTDIR)$(ZSH_DIR)/_workq"
	install -Dm644 completions/workq.fish "$(TARGET)/share/fish/vendor_completions.d/workq.fish"
	for doc in $(DOCS); do install -Dm644 $$doc "$(DOC_DIR)/$$doc" || exit 1; done
	install -Dm644 -t "$(DOC_DIR)" packaging/THIRD-PARTY-NOTICES
	install -Dm644 -t "$(DOC_DIR)/examples" $(addprefix packaging/,$(EXAMPLES))
	sed 's|@bindir@|$(PREFIX)/bin|' packaging/workq@.service.in >"$(DESTDIR)$(UNIT_DIR)/workq@.service"
	chmod 644 "$(DESTDIR)$(UNIT_DIR)/workq@.service"
	$(ETC_IS_CLOSED) || packaging/directories create "$(DESTDIR)/etc/workq"

uninstall: ## remove what 'make install' has installed, and the directories that it created
	rm -f "$(TARGET)/bin/workq"
	for page in $(MAN_PAGES) workq-retry.1; do rm -f "$(TARGET)/share/man/man$${page##*.}/$$page" || exit 1; done
	rm -f "$(TARGET)/share/bash-completion/completions/workq"
	rm -f "$(DESTDIR)$(ZSH_DIR)/_workq"
	rm -f "$(TARGET)/share/fish/vendor_completions.d/workq.fish"
	rm -f "$(DESTDIR)$(UNIT_DIR)/workq@.service"
	for doc in $(DOCS) THIRD-PARTY-NOTICES $(addprefix examples/,$(EXAMPLES)); do rm -f "$(DOC_DIR)/$$doc" || exit 1; done
	$(ETC_IS_CLOSED) || [ ! -d "$(DESTDIR)/etc/workq" ] || rmdir --ignore-fail-on-non-empty "$(DESTDIR)/etc/workq"
	packaging/directories remove $(DIRECTORIES) "$(DESTDIR)/etc"

deb: deps-package release ## build the package .build/packages/workq_VERSION_CPU.deb (LINK=)
	packaging/build-deb $(VERSION) $(LINK) $(PACKAGES)

dist: release ## build the archive .build/packages/workq-VERSION-linux-CPU.tar.gz
	@packaging/build-archive $(VERSION) $(PACKAGES)

packages: needs-version deb dist ## build both, and their checksums (TAG=vVERSION)
	cd $(PACKAGES) && sha256sum $(ARCHIVE).tar.gz $(PACKAGE) >$(ARCHIVE).sha256

# A release must not have another version than its tag. Only the command line sets it.
export TAG =
needs-version:
	@[ -z "$$TAG" ] || [ "$$TAG" = 'v$(VERSION)' ] || \
	  { echo "the tag is $$TAG, and Sources/workq/Version.swift has $(VERSION)"; exit 1; }

release-check: ## say whether this commit can be tagged as a release, or what is missing
	@missing() { echo "v$(VERSION) cannot be tagged yet: $$1"; exit 1; }; \
	[ -z "$$(git status --porcelain)" ] || missing 'commit your changes'; \
	grep -qxE '## $(VERSION) - [0-9]{4}(-[0-9]{2}){2}' CHANGELOG.md || missing "CHANGELOG.md has no '## $(VERSION) - DATE'"; \
	! git rev-parse --quiet --verify 'refs/tags/v$(VERSION)' >/dev/null || missing 'the tag is there, so set the next version'; \
	$(MAKE) --no-print-directory lint || missing 'see above'; \
	$(MAKE) --no-print-directory test-package TAG='v$(VERSION)' || missing 'see above'; \
	[ ! -e $(PACKAGES)/left-out ] || missing 'the unit was not tested under systemd'; \
	Tests/Scripts/in-container trixie root 'make release' || missing 'the build on Debian 13 has failed'; \
	echo "ready: git tag v$(VERSION) && git push origin v$(VERSION)"

clean: ## remove what was built
	swift package clean
	rm -rf --one-file-system $(PACKAGES) $(BROKERS)

SHELL = /bin/bash
