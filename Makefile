# Every target sets up what it needs; `make help` lists them.
VENV ?= .venv
PY := $(VENV)/bin/python
LEVEL ?= all
# Test processes at a time. Many tests wait for processes, disks and timers, so there are more than there are cores.
JOBS ?= $(shell echo $$(($$(nproc) + 2)))
# Tests start thousands of processes; without this each of them would compile the modules again.
COMPILE := PYTHONDONTWRITEBYTECODE= $(PY) -m compileall -q girginosvm tests/support
PYTEST := PYTHONDONTWRITEBYTECODE= $(PY) -m pytest -n $(JOBS)

# What each level runs. `unit` needs nothing; `host` root, libvirt, QEMU and Chromium; `lab` boots guests.
MARK_unit := not host and not lab and not web and not build and not soak
MARK_host := (host or web) and not lab and not soak
MARK_lab := lab and not soak
MARK_build := build
MARK_all := not soak

.PHONY: help setup check lint types imports unit test run-tests repeat-failed compile demo demo-kill demo-look demo-back demo-down demo-failover golden exe rpm bundle bench soak lock sim

help: ## this list
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F':.*## ' '{printf "  make %-10s %s\n", $$1, $$2}'

setup: ## packages, virtual environment, npm modules (a second run ends at once)
	@VENV=$(VENV) build/setup.sh

check: lint types imports unit ## what every commit passes: style, types, import rules, unit tests

lint:
	@$(VENV)/bin/ruff check .
	@$(VENV)/bin/ruff format --check .

types:
	@$(VENV)/bin/mypy

imports:
	@$(VENV)/bin/lint-imports --no-cache > .import-lint.out 2>&1 || { cat .import-lint.out; exit 1; }

unit:
	@$(COMPILE)
	@$(PYTEST) tests/unit tests/architecture -m "$(MARK_unit)"

test: setup ## all checks and tests; LEVEL=unit|host|lab|build|all
	@case "$(LEVEL)" in unit|host|lab|build|all) ;; *) echo "LEVEL=$(LEVEL): unit, host, lab, build or all" >&2; exit 2;; esac
	@$(PY) -m tests.support.lab.prerequisites $(LEVEL)
	@# The executable is compiled beside the other tests. Its own tests come late, and wait for it.
	@$(MAKE) -s -j2 run-tests $(if $(filter build all,$(LEVEL)),compile)

run-tests: export STORMS = 60
run-tests:
	@case "$(LEVEL)" in unit|all) $(MAKE) -s lint types imports;; esac
	@$(COMPILE)
	@rm -f .cache/failed-tests
	@$(PYTEST) tests -m "$(MARK_$(LEVEL))" --durations=20 || $(MAKE) -s repeat-failed

# Emulated hosts, browsers and clusters share few cores, and can miss their time limits. REPEAT=no is strict.
repeat-failed:
	@[ "$(REPEAT)" != no ] && [ -s .cache/failed-tests ]
	@$(PY) -m pytest @.cache/failed-tests -m "$(MARK_$(LEVEL))"
	@sed 's/^/UNSTABLE, passed only when repeated alone: /' .cache/failed-tests

compile:
	@PY=$(PY) nice -n 5 build/compile.sh cache > .compile.out 2>&1 || { cat .compile.out; exit 1; }

demo: setup ## three hosts, one cluster, a VM on each, panel on https://127.0.0.1:1997; HOSTS=1|3|5
	@$(PY) -m tests.support.lab.demo up $(or $(HOSTS),3)

demo-kill: ## kill girginosvm on the demo's leading host
	@$(PY) -m tests.support.lab.demo kill-leader

demo-look: ## what runs and leads in the demo
	@$(PY) -m tests.support.lab.demo look

demo-back: ## start in the demo what demo-kill killed
	@$(PY) -m tests.support.lab.demo back

demo-down: ## end the demo and delete all that it made
	@$(PY) -m tests.support.lab.demo down

demo-failover: setup ## switch off a host with DRBD, and see its VM continue on another one (2 minutes)
	@$(PY) -u -m tests.support.lab.demo_failover

golden: setup ## write the golden files; look at the difference before you commit it
	@# The help texts are made from the catalogue of verbs as it is on disk when the process starts: that comes first.
	@GOLDEN=write $(PY) -m pytest tests/unit/cli/test_command_table.py
	@GOLDEN=write $(PY) -m pytest tests -m "$(MARK_unit)" -k "golden"

exe: setup ## girginosvm compiled into dist/girginosvm.dist, which needs no Python (first time 3 minutes)
	@PY=$(PY) nice -n 10 build/compile.sh

bench: setup ## the figures, beside what they are compared with; ONLY=start,exe,commits,cluster,rest,stages,place,fleet,lists,crowd,metrics,boot,login,snapshot,drbd,move,failover,firewall
	@ONLY=$(ONLY) $(PY) -m tests.benchmarks

rpm: exe ## the package for AlmaLinux 10, in dist
	@PY=$(PY) nice -n 10 packaging/rpm/build.sh

bundle: rpm ## one signed file that installs girginosvm on AlmaLinux 10; KEY=FILE DEPS=DIR, see docs/install.md
	@KEY=$(KEY) DEPS=$(DEPS) packaging/bundle.sh

sim: setup ## random walks of a node, storms over a cluster and over its whole write path, in virtual time; SEEDS=100 FIRST=1
	@SEEDS=$(or $(SEEDS),100) FIRST=$(or $(FIRST),1) $(PY) -m pytest tests/simulation -m "not soak"

soak: setup ## long tests
	@$(PY) -m pytest tests -m soak

lock: ## write the lock files from requirements/*.in (needs uv)
	@for name in run dev build; do \
	  uv pip compile -q --universal --python-version 3.11 --generate-hashes --no-emit-index-url --no-annotate \
	    --custom-compile-command "make lock" requirements/$$name.in -o requirements/$$name.txt || exit 1; \
	done
