# This file defines the commands for building, running, testing and measuring Flotilla. `make up` and `make test`
# install their own dependencies on a fresh machine. `make help` prints the text that follows `##` on each target's
# line.

FLOTILLA := node_modules/.bin/flotilla
CONFIG ?= cluster-configs/local.yaml
TSC := node_modules/.bin/tsc -b

.DEFAULT_GOAL := help
.PHONY: help up down runnable build bundle generated check testable test test-all watch coverage mutation test-long release other-nodes tools docs references bench bench-kubernetes bench-api bench-turn bench-scheduler bench-capacity bench-grpc bench-report profile scaling turns sim mutants chaos chaos-cluster soak differential clean

help: ## print this list; the values in parentheses are example settings, and not always the defaults
	@sed -nE 's/^([a-z-]+):.* ## (.*)/\1\t\2/p' Makefile | expand -t 18

PACKAGES := $(patsubst %/src,%,$(wildcard packages/*/src packages/*/*/src))
MANIFESTS := package.json package-lock.json $(PACKAGES:=/package.json)
# The marker file of the npm installation that code generation depends on. In a fresh clone, `make up` overrides it with
# the marker of a smaller installation.
INSTALLED := node_modules/.installed

node_modules/.installed: $(MANIFESTS)
	@echo 'make: installing the libraries and the tools for tests'
	@npm ci --prefer-offline --no-audit --no-fund --loglevel=error
	@node_modules/.bin/tap build
	@touch $@

# Installs only the dependencies of the workspaces. It skips the root package's development tools: the test runner, the
# linters and the client libraries that tests use.
node_modules/.installed-for-up: $(MANIFESTS)
	@echo 'make: installing the libraries (the tools for tests are left out)'
	@npm ci --workspaces --prefer-offline --no-audit --no-fund --loglevel=error
	@touch $@

WIRE := packages/foundation/wire
API := packages/control-plane/api

# The script generates several files, and this one last.
PROTO := $(WIRE)/gen/device-plugin.d.ts

$(PROTO): $(INSTALLED) $(wildcard $(WIRE)/scripts/*) $(shell find proto -name '*.proto')
	$(WIRE)/scripts/generate.sh

# Generates the tables that describe the fields of Kubernetes' kinds, and their TypeScript types, from the files in
# facts/.
$(API)/gen/fields.js: $(INSTALLED) $(wildcard $(API)/scripts/*.js $(API)/facts/*)
	node $(API)/scripts/generate.js

BUNDLE := packages/cli/dist/bundle
# The inputs of the bundle. The simulator is not bundled, and the dashboard is bundled from its sources instead of
# dist/.
BUNDLED := $(filter-out %/simulator/dist %/dashboard/dist,$(PACKAGES:=/dist)) $(WIRE)/gen $(API)/gen $(PACKAGES:=/src) packages/cli/scripts $(MANIFESTS)
# Prints the first input that is newer than the given file of the bundle, or an error if that file is missing. Any
# output means that the bundle must be rebuilt.
newer = find $(BUNDLED) -path $(BUNDLE) -prune -o -type f -newer $(BUNDLE)/$(1) -print -quit 2>&1

# The build depends on the bundle because programs outside of `packages/` import `flotilla/store` as a user does, and
# the type declarations of that module are in the bundle.
build: bundle ## compile everything
	$(TSC)

bundle: generated
	$(TSC) packages/cli
	@[ -z "$$($(call newer,LICENSES.txt))" ] || { set -x; node packages/cli/scripts/bundle.js; }

generated: node_modules/.installed $(PROTO) $(API)/gen/fields.js

# Builds only what is needed to run a cluster, without tests, benchmarks or a type check. If the full set of npm
# packages is already installed, it is used instead of the smaller set.
runnable: $(or $(wildcard node_modules/.installed),node_modules/.installed-for-up)
	@[ -z "$$($(call newer,start.cjs))$$(find proto $(API)/facts -newer $(BUNDLE)/start.cjs 2>&1)" ] || { set -e; \
	echo 'make: generating code from proto/ and from the Kubernetes API'; \
	$(MAKE) --silent --jobs=2 INSTALLED=$< $(PROTO) $(API)/gen/fields.js; \
	echo 'make: compiling the packages (`make build` also checks their types)'; \
	node packages/cli/scripts/transpile.js; \
	echo 'make: bundling the flotilla command'; \
	node packages/cli/scripts/bundle.js --for-up; }

up: runnable ## start a three-node cluster on this machine, or the cluster in CONFIG; Ctrl-C stops it (CONFIG=cluster-configs/single.yaml)
	$(FLOTILLA) up --config $(CONFIG) --apply examples/web.yaml

down: runnable ## stop a cluster that runs in the background
	$(FLOTILLA) down --config $(CONFIG)

check: build ## check types, lint rules, formatting and import rules, and look for unused code
	node_modules/.bin/oxlint -c .oxlintrc.json
	node_modules/.bin/oxfmt --check
	node_modules/.bin/knip
	node dist-tools/lint/check-imports.js
	@! grep -rnE --include='*.ts' --include='*.tsx' '/\*\* (Of|What|Who|Whom|Whose|Told|By|Where) ' $(PACKAGES:=/src) $(wildcard $(PACKAGES:=/test)) test tools || \
	{ echo 'make: begin these comments with their subject'; exit 1; }

# Builds what `make test` needs, without a type check.
testable: node_modules/.installed
	@$(MAKE) --silent runnable
	@node packages/cli/scripts/transpile.js --tests

# test/support/runner/suites.ts defines which test files each target runs.
RUN := node dist-test/run.js

test: testable ## run all unit tests, and the core with real processes; needs no root and no other program (ONLY=raft)
	@$(RUN) short

test-all: build ## run every test at its small size; takes about an hour (ONLY=test/e2e/compose)
	@$(MAKE) --silent other-nodes || echo 'make: the tests on other releases of Node are skipped'
	@$(RUN) all

watch: testable ## run the tests of a package whenever one of its files is saved (ONLY=raft)
	@node dist-test/support/runner/watch.js

coverage: build ## show the source lines that the tests of make test never execute (PACKAGE=compose)
	@node dist-tools/mutation/coverage.js

mutation: build ## insert random bugs into a package, and count how many its tests detect (PACKAGE=compose SEED=1 MUTANTS=40)
	@node dist-tools/mutation/main.js

# The test runner first builds the Go and Java programs that the selected test files need.
test-long: $(if $(ONLY),build,tools) other-nodes ## run all tests at full size with a fresh seed; takes hours, and resumes an interrupted run (BUDGET=2h, or ONLY=test/chaos SEED=42)
	@$(RUN) full

tools: build ## install kubectl, helm, docker-compose, the real Kubernetes (with micromamba) and client libraries for tests
	node dist-tools/programs/build.js

docs: build ## generate the API reference of flotilla/client, flotilla/cluster and flotilla/store, in reference/
	node dist-tools/programs/build.js package-tools
	node dist-tools/reference/library-api.js reference

references: build ## generate docs/reference/, which lists every command, flag and config key
	node dist-tools/reference/main.js

# Simulates one cluster for each random seed. If a simulation fails, it prints its trace and the command that replays
# it.
sim: build ## run deterministic simulations of the store, one for each random seed (SEEDS=100 FROM=1)
	SEEDS=$(or $(SEEDS),100) FROM=$(or $(FROM),1) node packages/state-store/simulator/dist/main.js

# Inserts known bugs into the compiled code, one at a time, and records for each bug a seed whose simulation detects it.
mutants: build ## check that the simulator finds a fixed list of bugs in the store (SEEDS=40)
	SEEDS=$(or $(SEEDS),40) FROM=$(or $(FROM),1) node packages/state-store/simulator/dist/mutants/main.js $(ONLY)

# Injects faults into real store members while clients record every request and response. If a round fails, it prints
# how to reproduce the failure.
chaos: build ## kill, pause and partition real store members under load (MINUTES=2)
	MINUTES=$(or $(MINUTES),2) node dist-test/chaos/main.js

# Runs three servers and two workers on test hosts, and needs root. If a round fails, it prints how to replay the round,
# and keeps the machines' logs.
chaos-cluster: build ## inject faults into a cluster of five machines (ROUNDS=19 SEED=1 RUNTIME=containerd)
	node dist-test/chaos/cluster/main.js

# The soak test needs root. docs/soak.md describes its other variables.
soak: build ## load a laptop cluster and a three-server cluster for two hours, and fail if resource use keeps growing (MINUTES=10)
	node dist-test/chaos/soak/main.js

# The differential tests need root, and the programs that `make tools` installs. docs/developing.md describes their
# other variables.
differential: build ## send the same requests to Flotilla and the real Kubernetes, and compare the results (REQUESTS=10000 HISTORIES=110 SEED=1)
	node dist-test/differential/requests/main.js
	SEED=$(or $(SEED),$$(shuf -i 2-999999 -n 1)) SIZE=full TAP_TIMEOUT=0 node dist-test/differential/histories/histories.long.test.js

# Tests and benchmarks also use Node releases other than the installed one. This npm package contains their binaries.
NODE_PACKAGE = $(shell node -p '`node-$${process.platform}-$${process.arch}`.replace("darwin-arm64", "bin-darwin-arm64")')
node = .node/$(1)/bin/node
# The benchmarks of the store use Node 24 as their reference, regardless of which Node release runs the build.
NODE24 := $(call node,24)
OLDEST_NODE := $(call node,$(shell sed -nE 's/.*"node": ">=([0-9.]+)".*/\1.0/p' package.json))
NEWEST_NODE := $(call node,26)
other-nodes: $(OLDEST_NODE) $(call node,22) $(NODE24) $(NEWEST_NODE)

# docs/releasing.md describes the steps of a release.
release: tools $(OLDEST_NODE) $(NEWEST_NODE) ## build the package twice, run the README's examples on it, and write release/; publishes nothing
	@node dist-tools/release/main.js $(OLDEST_NODE) $(NEWEST_NODE)

# Downloads a Node release and extracts only its binary. `npm install` would take a minute, because it also writes
# thousands of header files.
.node/%/bin/node:
	@mkdir -p .node/$*
	cd .node/$* && archive=$$(npm pack --prefer-offline --loglevel=error $(NODE_PACKAGE)@$*) && \
	tar -xzf $$archive --strip-components=1 package/bin/node && rm $$archive && bin/node --version >/dev/null || \
	{ rm -f bin/node; echo 'make: npm has no Node $* that runs on this system; make bench takes one of your own: NODE24=PATH'; exit 1; }

# Runs the benchmarks of a whole cluster first. Then compares the store with etcd twice: once with Node 24, and once
# with the installed Node.
bench: build $(NODE24) ## measure a whole cluster, and compare the store with etcd
	node dist-tools/programs/build.js etcd add-ons
	node bench/dist/main.js
	node bench/dist/store/main.js --node $(NODE24) --node node

# bench/README.md describes the workloads of this benchmark, and its variables.
bench-kubernetes: build $(NODE24) $(foreach release,$(or $(NODES),20),$(call node,$(release))) ## compare the performance of a whole control plane with Kubernetes (ROWS=rollout NODES=24)
	node dist-tools/programs/build.js kubernetes etcd
	$(NODE24) bench/dist/kubernetes/main.js

bench-api: build $(NODE24) ## compare the performance of the API server with kube-apiserver
	node dist-tools/programs/build.js kubernetes etcd
	$(NODE24) bench/dist/api/main.js

bench-turn: build $(NODE24) ## measure how long the most expensive 3 MB requests block the API server's event loop
	$(NODE24) bench/dist/api/longest-turn.js

# Runs the workloads of Kubernetes' scheduler_perf through the API server and the store. ROWS="SchedulingBasic …"
# selects workloads, and SCALE=0.02 shrinks them for a quick trial.
bench-scheduler: build $(NODE24) ## run the workloads of Kubernetes' scheduler benchmark (ROWS=SchedulingBasic)
	$(NODE24) bench/dist/scheduler/main.js $(ROWS)

bench-capacity: build ## evaluate right-sizing of requests and reclamation of unused resources on Google's usage trace (TRACE=FILE)
	node bench/dist/capacity/main.js $(TRACE)

bench-grpc: build ## compare the performance of the client on Flotilla's own gRPC engine and on @grpc/grpc-js
	node bench/dist/main.js grpc-engines

bench-report: build ## draw the charts and tables from the results that make bench and make bench-kubernetes saved
	node bench/dist/store/draw.js
	node bench/dist/kubernetes/draw.js

# Profiles the store's leader while it handles puts, and produces a table and a flame graph.
profile: build $(NODE24) ## show where the store's leader spends its CPU time on a put
	node bench/dist/store/profile.js --node $(NODE24)

# Measures how the store's performance changes with the number of members, clients and keys, and with the size of
# values.
scaling: build $(NODE24) ## measure the store with more clients and larger values
	node bench/dist/store/scaling.js --node $(NODE24)

# Measures the longest event loop iterations of a store member during large range reads, a hash, a snapshot, a
# compaction, and the catch-up of a follower.
turns: build $(NODE24) ## measure how long large requests block the event loop of a store member
	node bench/dist/store/long-turns.js --node $(NODE24)

clean: ## remove all build outputs
	rm -rf reference release coverage $(PACKAGES:=/dist) $(PACKAGES:=/dist-test) $(PACKAGES:=/gen) dist-test dist-tools bench/dist .node node_modules/.installed*
