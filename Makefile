# Every target sets up what it needs; `make help` lists them.
VENV ?= .venv
PY := $(VENV)/bin/python
LEVEL ?= all
override CHANGED := $(filter-out 0 no,$(CHANGED))
# Test processes at a time. Many tests wait for processes, disks and timers, so there are more than there are cores.
JOBS ?= $(shell echo $$(($$(nproc) + 2)))
# Tests start thousands of processes; without this each of them would compile the modules again.
COMPILE := PYTHONDONTWRITEBYTECODE= $(PY) -m compileall -q -j0 girginosvm tests/support
COMPILE_machine := $(COMPILE)
COMPILE_target := PY=$(PY) build/target/run.sh python -m compileall -q girginosvm tests/support
# Tests run on this machine, or in the target system: a Debian 13 that is set up like AlmaLinux 10.
PYTEST_machine := PYTHONDONTWRITEBYTECODE= $(PY) -m pytest
PYTEST_target := PYTHONDONTWRITEBYTECODE= PY=$(PY) build/target/run.sh python -m pytest
# An emulated guest takes a whole core while it boots, so fewer of those tests run at a time.
JOBS_machine = $(JOBS)
JOBS_target = $(shell echo $$(($(JOBS) > 1 ? $(JOBS) - 1 : 1)))
# With CHANGED, only the files that a change concerns.
TESTS_machine = $(if $(CHANGED),@.cache/changed-tests,tests)
TESTS_target := tests/drivers tests/e2e tests/integration

STAGE := build/stage.sh
MAKEFLAGS += --no-print-directory
# CI systems set it to the branch of Git. The simulations would run only their branch of that name.
unexport BRANCH

# What each level runs. `unit` needs nothing; `host` root, libvirt, QEMU and Chromium; `lab` boots guests.
# tests/conftest.py marks as `always` what is not left to `make soak`. A change also gets the guards that could run here.
CHOSEN = $(if $(CHANGED),machine and (always or guard),always)
NEEDS_NOTHING := not host and not lab and not web and not build
MARK_unit = $(CHOSEN) and $(NEEDS_NOTHING)
MARK_host = $(CHOSEN) and (host or web) and not lab
MARK_lab = $(CHOSEN) and lab
MARK_build = $(CHOSEN) and build
MARK_all = $(CHOSEN)

.PHONY: help setup tools check lint types imports unit test test-target record compile demo demo-kill demo-look demo-back demo-down demo-failover demo-ceph golden pictures exe rpm deb bundle releases bench soak lock sim

help: ## this list
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F':.*## ' '{printf "  make %-14s %s\n", $$1, $$2}'

setup: tools ## all that the tests need: the tools, and the target system (a second run ends at once)
	@build/target/create.sh >/dev/null
	@PY=$(PY) build/client_generator.sh >/dev/null

tools: ## what make test needs: packages, virtual environment, npm modules
	@VENV=$(VENV) build/setup.sh

# Each demo installs only what it needs.
tools-of-%:
	@VENV=$(VENV) build/setup.sh $*
	@$(COMPILE)

check: lint types imports unit ## what every commit passes: style, types, import rules, unit tests

lint: tools
	@$(VENV)/bin/ruff check .
	@$(VENV)/bin/ruff format --check .

types: tools
	@$(VENV)/bin/mypy

imports: tools
	@$(VENV)/bin/lint-imports --no-cache > .import-lint.out 2>&1 || { cat .import-lint.out; exit 1; }

unit: tools
	@$(COMPILE)
	@$(PYTEST_machine) -n $(JOBS) tests/unit tests/architecture -m "$(MARK_unit)"

test: ## checks and tests on this machine; CHANGED=1 only those that your change concerns; LEVEL=unit|host|lab
	@$(STAGE) "make test" $(MAKE) -s stages-on-machine

test-target: ## what .ci/run adds to make test: the tests in the target system, with the compiled executable
	@$(STAGE) "make test-target" $(MAKE) -s stages-on-target CHANGED=

prerequisites:
	@case "$(LEVEL)" in unit|host|lab|build|all) ;; *) echo "LEVEL=$(LEVEL): unit, host, lab, build or all" >&2; exit 2;; esac
	@$(STAGE) tools $(MAKE) -s tools
	@$(PY) -m tests.support.lab.prerequisites $(LEVEL)

# What uses only one core runs beside the tests. The tests of the executable need the target system.
stages-on-machine: prerequisites
	@[ -z "$(CHANGED)" ] || $(PY) -m tests.support.soak.changed "$(CHANGED)" .cache/changed-tests
	@$(STAGE) linter $(MAKE) -s lint
	@$(MAKE) -s -j2 $(if $(filter unit all,$(LEVEL)),stage-types) $(if $(filter build,$(LEVEL)),test-target,stage-machine)

stage-types:
	@$(STAGE) "types and import rules" $(MAKE) -s types imports

stage-machine:
	@[ -n "$(CHANGED)" ] && [ ! -s .cache/changed-tests ] || $(STAGE) tests $(MAKE) -s test-on-machine

stages-on-target: prerequisites
	@$(MAKE) -s -j2 $(if $(filter build all,$(LEVEL)),stage-compile) stage-target

stage-compile:
	@$(STAGE) executable $(MAKE) -s compile

stage-target:
	@$(STAGE) "target system" sh -c 'build/target/create.sh >/dev/null'
	@$(STAGE) tests $(MAKE) -s test-on-target

# pytest's exit code 5 says that no test was selected, which a small change can cause.
test-on-%:
	@rm -f .cache/failed-tests
	@$(COMPILE_$*)
	@$(PYTEST_$*) -n $(JOBS_$*) $(TESTS_$*) -m "$(MARK_$(LEVEL))" --durations=20 || \
	  { [ $$? = 5 ] && [ -n "$(CHANGED)" ]; } || $(MAKE) -s repeat-on-$*

# Emulated hosts, browsers and clusters share few cores, and can miss their time limits. REPEAT=no is strict.
repeat-on-%:
	@[ "$(REPEAT)" != no ] && [ -s .cache/failed-tests ]
	@$(STAGE) "repetition of failed tests" env $(PYTEST_$*) @.cache/failed-tests -m "$(MARK_$(LEVEL))"
	@sed 's/^/UNSTABLE, passed only when repeated alone: /' .cache/failed-tests

compile:
	@nice -n 5 build/compile.sh cache > .compile.out 2>&1 || { cat .compile.out; exit 1; }

demo: tools-of-demo ## three hosts, one cluster, a VM on each, panel on https://127.0.0.1:1997; HOSTS=1|3|5
	@$(PY) -m tests.support.lab.demo up $(or $(HOSTS),3)

demo-kill: ## kill girginosvm on the demo's leading host
	@$(PY) -m tests.support.lab.demo kill-leader

demo-look: ## what runs and leads in the demo
	@$(PY) -m tests.support.lab.demo look

demo-back: ## start in the demo what demo-kill killed
	@$(PY) -m tests.support.lab.demo back

demo-down: ## end the demo and delete all that it made
	@$(PY) -m tests.support.lab.demo down

demo-failover: tools-of-demo-failover ## switch off a host with DRBD, and see its VM continue on another one (2 minutes)
	@$(PY) -u -m tests.support.lab.demo_failover

demo-ceph: tools-of-demo-ceph ## three hosts on Ceph: a migration without a copy, and a failover (3 minutes)
	@$(COMPILE_target)
	@PY=$(PY) build/target/run.sh python -u -m tests.support.lab.demo_ceph

golden: tools ## write the golden files; look at the difference before you commit it
	@# The help texts are made from the catalogue of verbs as it is on disk when the process starts: that comes first.
	@GOLDEN=write $(PY) -m pytest tests/unit/cli/test_command_table.py
	@GOLDEN=write $(PY) -m pytest tests -m "$(NEEDS_NOTHING) and not soak" -k "golden"

pictures: tools ## renew the pictures of the panel in docs/images; ONLY="overview vm" renews these
	@$(PY) -m tests.support.pictures $(ONLY)

exe: tools ## girginosvm compiled into dist/girginosvm.dist, which needs no Python (first time 3 minutes)
	@nice -n 10 build/compile.sh

bench: tools ## the figures, beside what they are compared with; ONLY=move,failover runs some, and ONLY=help lists them
	@ONLY=$(ONLY) $(PY) -m tests.benchmarks

rpm: exe ## the package for AlmaLinux 10, in dist
	@PY=$(PY) nice -n 10 packaging/rpm/build.sh

deb: exe ## the package for Debian 13, in dist
	@PY=$(PY) nice -n 10 packaging/deb/build.sh

bundle: rpm deb ## one signed file that installs girginosvm on AlmaLinux 10 and Debian 13; KEY=FILE DEPS=DIR, see docs/start/install.md
	@KEY=$(KEY) DEPS=$(DEPS) packaging/bundle.sh

releases: ## write and sign the list of a mirror for updates; MIRROR=DIR KEY=FILE DAYS=30, see docs/operate/updates.md
	@KEY=$(KEY) DAYS=$(DAYS) packaging/release_list.sh "$(MIRROR)"

sim: tools ## random walks of a node, storms over a cluster and over its whole write path, in virtual time; SEEDS=100 FIRST=1
	@SEEDS=$(or $(SEEDS),100) FIRST=$(or $(FIRST),1) $(PY) -m pytest tests/simulation -m "not soak"

BACKUP_SERVERS := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/girginosvm/backup-servers
$(BACKUP_SERVERS)/bin/weed:
	@command -v micromamba >/dev/null || { echo "make soak needs micromamba, for SeaweedFS and the newest rclone" >&2; exit 1; }
	micromamba create -q -y -p $(BACKUP_SERVERS) --override-channels -c conda-forge rclone seaweedfs

LOCKING_SERVERS := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/girginosvm/locking-servers
$(LOCKING_SERVERS)/bin/minio:
	@command -v micromamba >/dev/null || { echo "make soak needs micromamba, for MinIO" >&2; exit 1; }
	micromamba create -q -y -p $(LOCKING_SERVERS) --override-channels -c conda-forge minio-server minio-client
# Debian's package is only unpacked, so that the target system stays as it is.
$(LOCKING_SERVERS)/usr/bin/restic-rest-server: | $(LOCKING_SERVERS)/bin/minio
	build/target/run.sh sh -ec 'cd $(LOCKING_SERVERS); apt-get -q download restic-rest-server; dpkg -x restic-rest-server_*.deb .'

OPENTOFU := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/girginosvm/opentofu
$(OPENTOFU)/bin/tofu:
	@command -v micromamba >/dev/null || { echo "make soak needs micromamba, for OpenTofu" >&2; exit 1; }
	micromamba create -q -y -p $(OPENTOFU) --override-channels -c conda-forge opentofu terraform-provider-restapi=3.0

soak: setup $(BACKUP_SERVERS)/bin/weed $(LOCKING_SERVERS)/usr/bin/restic-rest-server $(OPENTOFU)/bin/tofu ## all other tests, in turns; MINUTES=30 ONLY=backup, see docs/development/contributing.md
	@exec $(PY) -m tests.support.soak --minutes "$(MINUTES)" --only "$(ONLY)" --jobs $(JOBS)

record: tools ## record which code the tests of make test run, for CHANGED=1; MINUTES and ONLY as for make soak
	@exec $(PY) -m tests.support.soak --quick --minutes "$(MINUTES)" --only "$(ONLY)" --jobs $(JOBS)

lock: ## write the lock files from requirements/*.in (needs uv)
	@for name in run dev build client; do \
	  uv pip compile -q --universal --upgrade --python-version "$$(cat .python-version)" --generate-hashes --no-emit-index-url --no-annotate \
	    --custom-compile-command "make lock" requirements/$$name.in -o requirements/$$name.txt || exit 1; \
	done
