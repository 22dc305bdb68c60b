# `make help` lists the targets.
#
# .venv is editable and interpreted. .venv-compiled has the compiled wheel, so that no compiled module shadows an
# edited one. Downloads and builds are cached outside the tree, in $REDOUBT_CACHE or ~/.cache/redoubt.

SHELL := /bin/bash
PYTHON ?= python3
VENV := .venv
COMPILED := .venv-compiled
# `make test` compiles at level 1, which is quicker. The mark keeps benchmarks from using that build.
COMPILED_MARK := $(COMPILED)/.level-$(or $(REDOUBT_OPT_LEVEL),2)
BIN := $(CURDIR)/$(VENV)/bin
SCRIPTS := tools/base-image tools/check-install
SOURCES := server operator devcluster testbed campaigns bench tests tools/site tools/container $(SCRIPTS) setup.py
FAST := not process and not differential and not cluster and not slow
# These tests run again with the Cython modules in place of their Python twins.
NATIVE := $(addprefix tests/redoubt/,data resp core scripting persist/test_key_batch.py persist/test_rdb_batches.py runtime/test_records.py runtime/test_monotonic.py runtime/test_network.py runtime/test_poller.py runtime/test_readiness.py runtime/test_receiving.py runtime/test_sending.py)
.DEFAULT_GOAL := help
# Images of Python set it for containers. Here each of many short processes would compile the same sources:
# a server starts in 0.2 s of CPU time instead of 0.6, and the tests are imported in 5 s instead of 14.
unexport PYTHONDONTWRITEBYTECODE
# The targets share the environments, and each uses all CPUs.
.NOTPARALLEL:
MAKEFLAGS += $(if $(KEEP_GOING),--keep-going)
.PHONY: help install compiled demo docs test test-e2e proof lint check format mutants soak chaos bench bench-server bench-operator bench-scale image deploy undeploy release-check clean

help: ## list the targets
	@grep -E '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 18

ifeq ($(REDOUBT_MYPYC),1)
install: $(VENV)/.installed $(COMPILED_MARK) ## make .venv (REDOUBT_MYPYC=1: and the compiled .venv-compiled)
else
install: $(VENV)/.installed
endif

compiled: $(COMPILED_MARK) ## compile the server into .venv-compiled

$(VENV)/.demo: pyproject.toml tools/install
	@PYTHON=$(PYTHON) tools/install demo && touch $@

$(VENV)/.installed: pyproject.toml tools/install
	@PYTHON=$(PYTHON) tools/install dev && touch $@ $(VENV)/.demo

$(COMPILED_MARK): $(VENV)/.installed setup.py $(shell find server operator -name '*.py' -o -name '*.p[yx][xdi]' -o -name '*.lua' -o -name '*.h' 2>/dev/null)
	@tools/install compiled && touch $@

demo: $(VENV)/.demo ## start a control plane, the operator and a cluster, then kill a master
	@REDOUBT_COMPILED=$$({ $(MAKE) -sq compiled || $(MAKE) -sq compiled REDOUBT_OPT_LEVEL=1; } && echo 1) \
	  $(BIN)/python -u -m devcluster.demo

lint: $(VENV)/.installed ## check format, lint, types and layers
	@$(BIN)/ruff format --check --quiet $(SOURCES) || { echo "run: make format"; exit 1; }
	@$(BIN)/ruff check --quiet $(SOURCES)
	@$(BIN)/mypy --no-error-summary --scripts-are-modules server/redoubt server/redoubt_build operator/redoubt_operator \
	  devcluster testbed campaigns bench tools/site tools/container $(SCRIPTS)
	@$(BIN)/lint-imports --no-logo >$(VENV)/lint-imports.log 2>&1 || { cat $(VENV)/lint-imports.log; exit 1; }
	@echo "No findings."

check: lint ## the fast loop: lint and all unit tests, without compiling the server
	@$(BIN)/python -m pytest -n 2 -m "$(FAST)" tests
	@$(if $(NATIVE),$(BIN)/python -m pytest -n 2 -p tests.native -m "$(FAST)" $(NATIVE))

docs: $(VENV)/.installed ## build the manual into build/site (SERVE=1: and serve it on localhost)
	@rm -rf build/site && $(BIN)/python tools/site/build.py && echo "The manual is in build/site."
	@$(if $(SERVE),$(BIN)/python -m http.server --bind 127.0.0.1 --directory build/site 8000)

format: $(VENV)/.installed ## format the sources
	@$(BIN)/ruff check --quiet --fix-only $(SOURCES)
	@$(BIN)/ruff format --quiet $(SOURCES)

test: $(VENV)/.installed ## test every layer, and download what the tests need
	@tools/test

test-e2e: $(VENV)/.installed ## run the long scenarios and all tests on Kubernetes
	@tools/test e2e

proof: $(VENV)/.installed ## repeat kills, upgrades and recoveries for hours (STEPS=... selects steps)
	@tools/proof $(STEPS)

mutants: $(VENV)/.installed ## mutation testing: list which of COUNT=100 mutants survive
	@$(BIN)/python -u -m campaigns mutants --count $(or $(COUNT),100) --seed $(or $(SEED),1)

soak: $(VENV)/.installed ## simulate 10,000 power failures, then run a 30-minute soak test
	@POWER_SEEDS=10000 $(BIN)/python -m pytest -n 2 tests/redoubt/persist/test_power_loss.py
	@$(BIN)/python -u -m campaigns soak --minutes 30

chaos: $(VENV)/.installed ## inject random faults for MINUTES=60, and check linearizability (SYNCHRONOUS=1: without WAIT)
	@$(BIN)/python -u -m campaigns chaos --minutes $(or $(MINUTES),60) $(if $(filter 1,$(SYNCHRONOUS)),--synchronous) $(if $(SEED),--seed $(SEED))

bench: bench-server bench-operator bench-scale ## run the main benchmarks, and update their results in the manual

bench-server: $(VENV)/.installed $(COMPILED_MARK)
	@$(BIN)/python -u -m bench.pod --write docs/reference/benchmarks.md
	@$(BIN)/python -u -m bench.applications --write docs/reference/benchmarks.md
	@$(BIN)/python -u -m bench.server --peers redis-8.8,valkey-9 --write docs/reference/benchmarks.md
	@$(BIN)/python -u -m bench.commands --mode standalone --write docs/reference/benchmarks.md
	@$(BIN)/python -u -m bench.unpipelined --write docs/reference/benchmarks.md
	@$(BIN)/python -u -m bench.latency --unpipelined --write docs/reference/benchmarks.md
	@$(BIN)/python -u -m bench.sharing --write docs/reference/benchmarks.md
	@$(BIN)/python -u -m bench.snapshots --write docs/reference/benchmarks.md
	@$(BIN)/python -u -m bench.memory --write docs/reference/benchmarks.md
	@$(BIN)/python -u -m bench.mixed_cache --write docs/reference/benchmarks.md
	@$(BIN)/python -u -m bench.capacity --write docs/reference/benchmarks.md
	@$(BIN)/python -u -m bench.vectors --write docs/reference/benchmarks.md
	@$(BIN)/python -u -m bench.search --parts text,shards,overload,vectors --write docs/reference/benchmarks.md
	@$(BIN)/python -m bench.chart
	@$(BIN)/python -m bench.headlines

bench-operator: $(VENV)/.installed $(COMPILED_MARK)
	@$(BIN)/python -u -m bench.operator_times
	@$(BIN)/python -u -m bench.slot_moves

bench-scale: $(VENV)/.installed $(COMPILED_MARK) ## benchmark 1,000 simulated nodes, 1,000 simulated clusters and an 8Gi shard
	@$(CURDIR)/$(COMPILED)/bin/python -u -m bench.large_cluster --shards 100
	@$(CURDIR)/$(COMPILED)/bin/python -u -m bench.large_cluster
	@$(CURDIR)/$(COMPILED)/bin/python -u -m bench.scaling
	@$(BIN)/python -u -m bench.fleet
	@$(BIN)/python -u -m bench.large_shard --write docs/reference/benchmarks.md

release-check: $(VENV)/.installed ## build all release artifacts into dist/ without publishing them
	@tools/release

image: ## build both images with docker or buildah (BUILD=quick: sooner, but a slower server)
	@tools/image

deploy: ## build the images, push them to REGISTRY=..., and install the operator in the kubectl context
	@tools/deploy install

undeploy: ## remove the operator, but keep the CRDs, the clusters and their data
	@tools/deploy remove

# The benchmarks run Redis 7.0's programs by name.
bench-server bench-operator: export PATH := $(PATH):$(CURDIR)/$(VENV)/redis
bench-server bench-operator: $(VENV)/redis
$(VENV)/redis: | $(VENV)/.installed
	@redis=$$($(BIN)/python -m testbed.reference_servers) && ln -sfn "$$redis" $@

clean: ## remove build output from the checkout, but keep the cache
	rm -rf $(VENV) $(COMPILED) build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find . -name __pycache__ -prune -exec rm -rf {} +
