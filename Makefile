# Every command that a developer or a user types. `make up` and `make test` set themselves up on a fresh machine. `make help` prints the
# line that follows `##` behind each.

FLOTILLA := node_modules/.bin/flotilla
CONFIG ?= cluster-configs/local.yaml
TSC := node_modules/.bin/tsc -b

.DEFAULT_GOAL := help
.PHONY: help up down runnable build bundle command generated check chosen-tests test watch coverage mutation test-long release test-times other-nodes tools docs references bench bench-kubernetes bench-api bench-turn bench-scheduler bench-capacity bench-grpc bench-report profile scaling turns sim mutants chaos chaos-cluster soak differential proto clean

help: ## print this list; the values in parentheses are examples, and not always the defaults
	@sed -nE 's/^([a-z-]+):.* ## (.*)/\1\t\2/p' Makefile | expand -t 18

PACKAGES := $(patsubst %/src,%,$(wildcard packages/*/src packages/*/*/src))
MANIFESTS := package.json package-lock.json $(PACKAGES:=/package.json)
# The packages that generated files wait for. `make up` in a fresh clone installs fewer.
INSTALLED := node_modules/.installed

node_modules/.installed: $(MANIFESTS)
	npm ci --prefer-offline --no-audit --no-fund
	node_modules/.bin/tap build
	@touch $@

# The workspaces' dependencies, without the tools of the root: the test runner, the linters and the tests' clients.
node_modules/.installed-for-up: $(MANIFESTS)
	@echo 'make: installing the libraries (the tools for tests are left out)'
	@npm ci --workspaces --prefer-offline --no-audit --no-fund --loglevel=error
	@touch $@

WIRE := packages/foundation/wire
API := packages/control-plane/api

proto: $(WIRE)/gen/wire.js $(WIRE)/gen/openapi.js $(WIRE)/gen/cri.js $(WIRE)/gen/csi.js $(WIRE)/gen/device-plugin.js $(WIRE)/gen/descriptor.js

$(WIRE)/gen/wire.js $(WIRE)/gen/openapi.js $(WIRE)/gen/cri.js $(WIRE)/gen/csi.js $(WIRE)/gen/device-plugin.js $(WIRE)/gen/descriptor.js $(WIRE)/gen/reflection.js $(WIRE)/gen/file-descriptors.js &: $(INSTALLED) $(wildcard $(WIRE)/scripts/*) $(shell find proto -name '*.proto')
	$(WIRE)/scripts/generate.sh

# The facts about Kubernetes' objects, as the code loads them, and their types.
$(API)/gen/fields.js: $(INSTALLED) $(wildcard $(API)/scripts/*.js $(API)/facts/*)
	node $(API)/scripts/generate.js

BUNDLE := packages/cli/dist/bundle
# The simulator is not bundled, and the dashboard is bundled from its sources.
BUNDLED := $(filter-out %/simulator/dist %/dashboard/dist,$(PACKAGES:=/dist)) $(WIRE)/gen $(API)/gen $(PACKAGES:=/src) packages/cli/scripts $(MANIFESTS)
# Prints the first file that is newer than a file of the bundle. Without that file it prints a complaint, which counts too.
newer = find $(BUNDLED) -path $(BUNDLE) -prune -o -type f -newer $(BUNDLE)/$(1) -print -quit 2>&1

# Programs outside of `packages/` import `flotilla/brain` as a user does: the bundle has its types.
build: bundle ## compile everything
	$(TSC)
	@touch dist-test/run.js

bundle: generated
	$(TSC) packages/cli
	@[ -z "$$($(call newer,LICENSES.txt))" ] || { set -x; node packages/cli/scripts/bundle.js; }

# The smaller bundle of `make up`: one script for all daemons, and no type declarations.
command: generated
	$(TSC) packages/cli
	@[ -z "$$($(call newer,start.cjs))" ] || { set -x; node packages/cli/scripts/bundle.js --for-up; }

generated: node_modules/.installed proto $(API)/gen/fields.js

# Only what a cluster runs: no tests, no benchmarks and no type check. A full installation is kept, if there is one.
runnable: $(or $(wildcard node_modules/.installed),node_modules/.installed-for-up)
	@[ -z "$$($(call newer,start.cjs))$$(find proto $(API)/facts -newer $(BUNDLE)/start.cjs 2>&1)" ] || { set -e; \
	echo 'make: generating code from proto/ and from the Kubernetes API'; \
	$(MAKE) --silent --jobs=2 INSTALLED=$< $(WIRE)/gen/wire.js $(API)/gen/fields.js; \
	echo 'make: compiling the packages (`make build` also checks their types)'; \
	node packages/cli/scripts/transpile.js; \
	echo 'make: bundling the flotilla command'; \
	node packages/cli/scripts/bundle.js --for-up; }

up: runnable ## start three nodes on this machine, or the cluster of another config; Ctrl-C stops it (CONFIG=cluster-configs/single.yaml)
	$(FLOTILLA) up --config $(CONFIG) --apply examples/web.yaml

down: runnable ## stop a cluster that runs in the background
	$(FLOTILLA) down --config $(CONFIG)

check: build ## types, lint, format, import rules, unused code
	node_modules/.bin/oxlint -c .oxlintrc.json
	node_modules/.bin/oxfmt --check
	node_modules/.bin/knip
	node dist-test/check-imports.js
	@! grep -rnE --include='*.ts' --include='*.tsx' '/\*\* (Of|What|Who|Whom|Whose|Told|By|Where) ' $(PACKAGES:=/src) $(wildcard $(PACKAGES:=/test)) test || \
	{ echo 'make: begin these comments with their subject'; exit 1; }

# test/runner/suites.ts says which files each target runs. CI is `make test ALL=1`: every file, at its small size.
RUN := node dist-test/run.js

# The runner is compiled again only when its own sources have changed.
dist-test/run.js: test/run.ts test/workspaces.ts $(wildcard test/runner/*.ts test/mutation/*.ts) | generated
	@$(MAKE) --no-print-directory build

# With ONLY, an edit should reach its tests in seconds, so only what the chosen files need is built.
chosen-tests: dist-test/run.js
	@node dist-test/runner/build-for-tests.js $(if $(ALL),all,short)

test: $(if $(ONLY),chosen-tests,build) ## run the tests of each package; ALL=1 adds all other files, at a small size (ONLY=raft)
	@$(MAKE) --silent $(if $(ALL),other-nodes,$(NODE24)) || echo 'make: the tests on other releases of Node are left out'
	@$(RUN) $(if $(ALL),all,short)

watch: build ## run the tests of a package whenever one of its files is saved (ONLY=raft)
	@node dist-test/runner/watch.js

coverage: build ## show the lines that no test of make test runs (PACKAGE=compose)
	@node dist-test/mutation/coverage.js

mutation: build ## plant random bugs in a package, and count those that its tests find (PACKAGE=compose SEED=1 MUTANTS=40)
	@node dist-test/mutation/main.js

# The runner first builds the Go and Java programs that the chosen files need.
test-long: build other-nodes ## run all tests at full size with a fresh seed; takes hours, and resumes (BUDGET=2h, or ONLY=test/chaos SEED=42)
	@$(RUN) full

test-times: build ## record the times of the latest test runs, which order the queue and set the timeouts
	node dist-test/runner/record-times.js

tools: build ## install kubectl, helm, docker-compose, the real Kubernetes (with micromamba) and client libraries for tests
	node dist-test/tools/build.js

docs: build ## generate the reference of flotilla/client, flotilla/cluster and flotilla/brain, in reference/
	node dist-test/tools/build.js package-tools
	node dist-test/tools/reference.js reference

references: build ## generate docs/reference/, which lists every command, flag and config key
	node dist-test/reference/main.js

# Runs seeds of simulated clusters; a failing one prints its trace and how to replay it.
sim: build ## simulate clusters of the store from seeds (SEEDS=100 FROM=1)
	SEEDS=$(or $(SEEDS),100) FROM=$(or $(FROM),1) node packages/state-store/simulator/dist/main.js

# Puts known bugs into the compiled code, one at a time, and records a seed that catches each.
mutants: build ## check that the simulator finds a fixed list of bugs in the store (SEEDS=40)
	SEEDS=$(or $(SEEDS),40) FROM=$(or $(FROM),1) node packages/state-store/simulator/dist/mutants/main.js $(ONLY)

# Real members, whatever can befall them, and clients that remember everything; a failing round prints how to see it again.
chaos: build ## kill, pause and cut off real members under load (MINUTES=2)
	MINUTES=$(or $(MINUTES),2) node dist-test/chaos/main.js

# Three servers and two workers on test hosts, as root; a failing round prints how to replay it, and keeps the machines' logs.
chaos-cluster: build ## put a cluster of five machines through faults (ROUNDS=19 SEED=1 RUNTIME=containerd)
	node dist-test/chaos/cluster/main.js

# As root. docs/soak.md has the other variables.
soak: build ## churn a laptop cluster and three servers for two hours, and fail if anything keeps growing (MINUTES=10)
	node dist-test/soak/main.js

# As root, after `make tools`. docs/developing.md has the other variables.
differential: build ## compare answers and histories with the real Kubernetes (REQUESTS=10000 HISTORIES=110 SEED=1)
	node dist-test/differential/requests/main.js
	SEED=$(or $(SEED),$$(shuf -i 2-999999 -n 1)) SIZE=full TAP_TIMEOUT=0 node dist-test/differential/histories/histories.long.test.js

# Other releases of Node than the one at hand: npm has the binaries.
NODE_PACKAGE := node-linux-$(if $(filter aarch64,$(shell uname -m)),arm64,x64)
node = .node/$(1)/bin/node
# The store is judged on Node 24, whatever Node builds it.
NODE24 := $(call node,24)
# The oldest one that README.md names: what differs there has a test.
OLDEST_NODE := $(call node,$(shell sed -nE 's/.*Node ([0-9.]+) or newer.*/\1.0/p' README.md))
NEWEST_NODE := $(call node,26)
other-nodes: $(OLDEST_NODE) $(call node,22) $(NODE24) $(NEWEST_NODE)

# docs/releasing.md describes the steps.
release: tools $(OLDEST_NODE) $(NEWEST_NODE) ## build the package twice, run the README's examples on it, and write release/; publishes nothing
	@node dist-test/release/main.js $(OLDEST_NODE) $(NEWEST_NODE)

# `npm install` would take a minute to write the thousands of headers beside the binary.
.node/%/bin/node:
	@mkdir -p .node/$*
	cd .node/$* && archive=$$(npm pack --prefer-offline --loglevel=error $(NODE_PACKAGE)@$*) && \
	tar -xzf $$archive --strip-components=1 package/bin/node && rm $$archive || \
	{ echo 'make: npm could not bring Node $*; make bench takes one of your own: NODE24=PATH'; exit 1; }

# The main line first, then the store beside etcd: a pass with Node 24, and one with the Node at hand.
bench: build $(NODE24) ## measure a whole cluster, and the store beside etcd
	node dist-test/tools/build.js etcd add-ons
	node bench/dist/main.js
	node bench/dist/store/main.js --node $(NODE24) --node node

# bench/README.md has the rows and the variables.
bench-kubernetes: build $(NODE24) $(foreach release,$(or $(NODES),20),$(call node,$(release))) ## race a whole control plane against Kubernetes (ROWS=rollout NODES=24)
	node dist-test/tools/build.js kubernetes etcd
	$(NODE24) bench/dist/kubernetes/main.js

bench-api: build $(NODE24) ## measure the API server beside kube-apiserver
	node dist-test/tools/build.js kubernetes etcd
	$(NODE24) bench/dist/api/main.js

bench-turn: build $(NODE24) ## measure how long the costliest requests of 3 MB hold the API server's thread
	$(NODE24) bench/dist/api/longest-turn.js

# The workloads of Kubernetes' scheduler_perf, through the API server and the store. ROWS="SchedulingBasic …" chooses some; SCALE=0.02 tries them out.
bench-scheduler: build $(NODE24) ## run the workloads of Kubernetes' scheduler benchmark (ROWS=SchedulingBasic)
	$(NODE24) bench/dist/scheduler/main.js $(ROWS)

bench-capacity: build ## right-sizing and reclamation on Google's usage trace (TRACE=FILE)
	node bench/dist/capacity/main.js $(TRACE)

bench-grpc: build ## measure the client on our gRPC engine beside @grpc/grpc-js
	node bench/dist/main.js grpc-engines

bench-report: build ## draw the figures that make bench and make bench-kubernetes kept
	node bench/dist/store/draw.js
	node bench/dist/kubernetes/draw.js

# Where the leader's time goes under puts: a table and a flame graph.
profile: build $(NODE24) ## show where the CPU time of a put goes
	node bench/dist/store/profile.js --node $(NODE24)

# How the rows grow with members, clients, keys and values.
scaling: build $(NODE24) ## measure the store with more clients and larger values
	node bench/dist/store/scaling.js --node $(NODE24)

# The longest turns of the event loop under large ranges, a hash, a snapshot, a compaction and a follower that catches up.
turns: build $(NODE24) ## find the longest turn of the event loop under large requests
	node bench/dist/store/long-turns.js --node $(NODE24)

clean: ## remove what was built
	rm -rf reference release coverage $(PACKAGES:=/dist) $(PACKAGES:=/dist-test) $(PACKAGES:=/gen) dist-test bench/dist .node node_modules/.installed*
