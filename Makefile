# This file defines the commands for building, running, testing and measuring Flotilla. `make up` and `make test`
# install their own dependencies on a fresh machine. `make help` prints the text that follows `##` on each target's
# line.

FLOTILLA := node_modules/.bin/flotilla
# Only make's command line overrides this, because other programs also use a variable of this name.
CONFIG := cluster-configs/local.yaml
TSC := node_modules/.bin/tsc -b

# With CDPATH, `cd` prints the directory into the output of scripts.
unexport CDPATH

.DEFAULT_GOAL := help
.PHONY: help up down build check test test-all test-long tools mutation sim chaos chaos-cluster conformance differential bench docs release clean
# These are steps of the targets above.
.PHONY: generated runnable testable bundle other-nodes earlier-builds prepare

help: ## print this list; the values in parentheses are example settings, and not always the defaults
	@sed -nE 's/^([a-z-]+):.* ## (.*)/\1\t\2/p' Makefile | expand -t 18

PACKAGES := $(patsubst %/src,%,$(wildcard packages/*/src packages/*/*/src))
MANIFESTS := package.json package-lock.json $(PACKAGES:=/package.json) tools/dependencies/package.json
# The marker file of the npm installation that code generation depends on. In a fresh clone, `make up` overrides it with
# the marker of a smaller installation.
INSTALLED := node_modules/.installed
# Without --ignore-scripts, `npm ci` would run `make prepare`. No dependency needs its install script.
NPM_CI := npm ci --workspaces --include=dev --include=optional --ignore-scripts --prefer-offline --no-audit --no-fund \
--no-update-notifier --loglevel=error
# Leaves out tools/dependencies: the test runner, the linters and the client libraries that tests use.
ONLY_PACKAGES := $(PACKAGES:%=--workspace=%)

MIN_NODE := $(shell sed -nE 's/.*"node": ">=([0-9.]+)".*/\1/p' package.json)
check-node = node -e 'process.exit(+(process.versions.node.localeCompare("$(MIN_NODE)", "en", { numeric: true }) < 0))' || \
{ echo "make: Node $(MIN_NODE) or newer is needed, and the PATH has $$(node --version 2>/dev/null || echo none)"; exit 1; }

node_modules/.installed: $(MANIFESTS)
	@$(check-node)
	@echo 'make: installing the libraries and the tools for tests'
	@$(NPM_CI) --include-workspace-root
	@node_modules/.bin/tap build
	@touch $@

# `--legacy-peer-deps` skips TypeScript, an optional peer of Valibot.
node_modules/.installed-for-up: $(MANIFESTS)
	@$(check-node)
	@echo 'make: installing the libraries (the tools for tests are left out)'
	@$(NPM_CI) $(ONLY_PACKAGES) --legacy-peer-deps
	@touch $@

WIRE := packages/foundation/wire
API := packages/control-plane/api

# The script generates several files, and this one last.
PROTO := $(WIRE)/gen/device-plugin.d.ts

$(PROTO): package-lock.json $(wildcard $(WIRE)/scripts/*) $(shell find proto -name '*.proto') | $(INSTALLED)
	$(WIRE)/scripts/generate.sh

# Generates the tables that describe the fields of Kubernetes' kinds, and their TypeScript types, from the files in
# facts/.
$(API)/gen/fields.js: package-lock.json $(wildcard $(API)/scripts/*.js $(API)/facts/*) | $(INSTALLED)
	node $(API)/scripts/generate.js

BUNDLE := packages/cli/dist/bundle
# The inputs of the bundle.
BUNDLED := $(WIRE)/gen $(API)/gen $(PACKAGES:=/src) packages/cli/scripts $(MANIFESTS)
# Prints the first input that is newer than the given file of the bundle, or an error if that file is missing. Any
# output means that the bundle must be rebuilt.
newer = find $(BUNDLED) -type f -newer $(BUNDLE)/$(1) -print -quit 2>&1

TRANSPILE := node packages/cli/scripts/transpile.js

build: bundle ## compile everything
	$(TRANSPILE) --tests

# The bundle includes the type declarations, which only tsc can write.
bundle: generated
	$(TRANSPILE)
	$(TSC) packages/cli
	@[ -z "$$($(call newer,LICENSES.txt))" ] || { set -x; node packages/cli/scripts/bundle.js; }

generated: $(INSTALLED) $(PROTO) $(API)/gen/fields.js

# npm runs this before it packs the package, twice when it installs it from a Git URL, and after an installation in a
# clone. Because of .npmrc, npm has not installed the packages' libraries. It prints to standard error, because
# `npm pack --json` owns standard output, and npm 10 runs it in spite of --ignore-scripts.
#
# For `npm install --global GIT-URL`, npm installs its temporary clone globally too, as a link, and would then unpack the
# package through that link and delete it. So the last step replaces the link with the directory that npm expects.
prepare:
ifneq ($(npm_config_ignore_scripts),true)
ifneq ($(filter pack publish,$(npm_command)),)
	@$(MAKE) --no-print-directory bundle >&2
else
	@$(check-node)
	@[ -e node_modules/.bin/tsc ] && [ -e node_modules/@flotilla/cli ] || \
	$(NPM_CI) $(ONLY_PACKAGES) --include-workspace-root --global=false --location=project >&2
	@$(MAKE) --no-print-directory bundle INSTALLED=package-lock.json >&2
	@case "$$npm_package_resolved" in */git-clone*) link="$$npm_config_global_prefix/lib/node_modules/flotilla"; \
	if [ -L "$$link" ] && [ "$$link" -ef . ]; then rm "$$link" && mkdir "$$link"; fi; esac
endif
endif

# Builds only what is needed to run a cluster, without tests, benchmarks or a type check. If the full set of npm
# packages is already installed, it is used instead of the smaller set.
runnable: $(or $(wildcard node_modules/.installed),node_modules/.installed-for-up)
	@[ -z "$$($(call newer,start.cjs))$$(find proto $(API)/facts -newer $(BUNDLE)/start.cjs 2>&1)" ] || { set -e; \
	echo 'make: generating code from proto/ and from the Kubernetes API'; \
	$(MAKE) --silent --jobs=2 INSTALLED=$< $(PROTO) $(API)/gen/fields.js; \
	echo 'make: compiling the packages (`make check` checks their types)'; \
	$(TRANSPILE); \
	echo 'make: bundling the flotilla command'; \
	node packages/cli/scripts/bundle.js --for-up; }

up: runnable ## start a three-node cluster on this machine, or the cluster in CONFIG; Ctrl-C stops it (CONFIG=cluster-configs/single.yaml)
	$(FLOTILLA) up --config $(CONFIG) --apply examples/web.yaml

down: runnable ## stop a cluster that runs in the background
	$(FLOTILLA) down --config $(CONFIG)

check: build ## check the source's types, lint rules, formatting, import rules, links and public names, and look for unused code
	$(TSC) packages/state-store/simulator packages/control-plane/dashboard tools bench
	node_modules/.bin/oxlint -c .oxlintrc.json
	node_modules/.bin/oxfmt --check
	node_modules/.bin/knip
	node dist-tools/lint/check-imports.js
	node dist-tools/lint/check-perl.js
	node dist-tools/docs/check-links.js
	node dist-tools/reference/check-public-names.js
	@! grep -rnE --include='*.ts' --include='*.tsx' '/\*\* (Of|What|Who|Whom|Whose|Told|By|Where) ' $(PACKAGES:=/src) $(wildcard $(PACKAGES:=/test)) test tools || \
	{ echo 'make: begin these comments with their subject'; exit 1; }

# Builds what a unit test needs. The runner makes `runnable` if it has other tests.
testable: generated
	@$(TRANSPILE) --tests

# test/support/runner/suites.ts defines which test files each target runs.
RUN := node dist-test/run.js

test: $(if $(filter 1,$(COVERAGE)),build,testable) ## run all unit tests, and the core with real processes; needs no root and no other program (ONLY=raft, ONLY=core, WATCH=1, COVERAGE=1)
ifeq ($(WATCH),1)
	@node dist-test/support/runner/watch.js
else ifeq ($(COVERAGE),1)
	@node dist-tools/mutation/coverage.js
else
	@$(RUN) short
endif

earlier-builds: build
	@node dist-test/integration/upgrade/build-earlier.js

test-all: $(if $(ONLY),build,earlier-builds) ## run every test at its small size; takes about an hour (ONLY=test/e2e/compose)
	@$(MAKE) --silent other-nodes || echo 'make: the tests on other releases of Node are skipped'
	@$(RUN) all

mutation: build ## insert random bugs into a package, and count how many its tests detect (PACKAGE=compose SEED=1 MUTANTS=40)
	@node dist-tools/mutation/main.js

# The test runner first builds the Go and Java programs that the selected test files need.
test-long: $(if $(ONLY),build,tools earlier-builds) other-nodes ## run all tests at full size with a fresh seed; takes hours, and resumes an interrupted run (BUDGET=2h, or ONLY=test/chaos SEED=42)
	@$(RUN) full

tools: build ## install kubectl, helm, docker-compose, the real Kubernetes (with micromamba) and client libraries for tests
	node dist-tools/programs/build.js

docs: build ## generate the reference pages, and build the docs' site in dist-tools/site/ (installs mdBook with micromamba)
	node dist-tools/reference/main.js
	node dist-tools/programs/build.js package-tools mdbook
	node dist-tools/docs/check-links.js
	node dist-tools/docs/site.js dist-tools/site
	node dist-tools/reference/library-api.js dist-tools/site/api
	@echo 'make: open dist-tools/site/index.html in a browser'

# A simulation that fails prints its trace and the command that replays it. PLANT_BUGS=1 inserts known bugs into the
# compiled code, one at a time, and records for each a seed that detects it.
sim: build ## run deterministic simulations of the store, one for each random seed (SEEDS=100 FROM=1, PLANT_BUGS=1)
ifdef PLANT_BUGS
	SEEDS=$(or $(SEEDS),40) FROM=$(or $(FROM),1) node packages/state-store/simulator/dist/mutants/main.js $(ONLY)
else
	SEEDS=$(or $(SEEDS),100) FROM=$(or $(FROM),1) node packages/state-store/simulator/dist/main.js
endif

# Injects faults into real store members while clients record every request and response. If a round fails, it prints
# how to reproduce the failure.
chaos: build ## kill, pause and partition real store members under load (MINUTES=2)
	MINUTES=$(or $(MINUTES),2) node dist-test/chaos/main.js

# Runs three servers and two workers on test hosts, and needs root. If a round fails, it prints how to replay the round,
# and keeps the machines' logs.
chaos-cluster: build ## inject faults into a cluster of five machines (ROUNDS=24 SEED=1 RUNTIME=containerd)
	node dist-test/chaos/cluster/main.js

# docs/internals/conformance.md describes the other variables of these two targets. Both need root and Go, and first
# build what they run from its Go module. Without SUITE, a variable that selects tests means Kubernetes' tests.
conformance: runnable testable ## run etcd's and Kubernetes' own tests (SUITE=etcd|conformance|other TARGET=local|user|machines FOCUS=REGEXP PROCS=8)
ifneq ($(if $(SUITE)$(TARGET)$(FOCUS)$(LABELS),$(filter etcd%,$(SUITE)),both),)
	node dist-tools/programs/build.js etcd-tests
	node dist-test/conformance/etcd/official/main.js
endif
ifeq ($(filter etcd%,$(SUITE)),)
	node dist-tools/programs/build.js upstream sample-device-plugin add-ons debian-e2e-images
	node dist-test/conformance/kubernetes/official/main.js
endif

differential: build ## compare Flotilla with the real Kubernetes and Docker (REQUESTS=10000 HISTORIES=110 PLACEMENTS=1000 LIFE_CYCLES=100 COMPOSE_HISTORIES=200 SEED=1)
	node dist-tools/programs/build.js kubernetes upstream
	node dist-test/differential/requests/main.js
	SEED=$(or $(SEED),$$(shuf -i 2-999999 -n 1)) SIZE=full TAP_TIMEOUT=0 node dist-test/differential/histories/histories.long.test.js
	SEED=$(or $(SEED),$$(shuf -i 2-999999 -n 1)) SIZE=full TAP_TIMEOUT=0 node dist-test/differential/placement/placement.long.test.js
	SEED=$(or $(SEED),$$(shuf -i 2-999999 -n 1)) SIZE=full TAP_TIMEOUT=0 node dist-test/differential/life-cycles/life-cycles.long.test.js
	node dist-tools/programs/build.js debian-docker
	SEED=$(or $(SEED),$$(shuf -i 2-999999 -n 1)) SIZE=full TAP_TIMEOUT=0 node dist-test/differential/compose/compose.long.test.js

# Tests and benchmarks also use Node releases other than the installed one. This npm package contains their binaries.
NODE_PACKAGE = $(shell node -p '`node-$${process.platform}-$${process.arch}`.replace("darwin-arm64", "bin-darwin-arm64")')
node = .node/$(1)/bin/node
# The benchmarks of the store use Node 24 as their reference, regardless of which Node release runs the build.
NODE24 := $(call node,24)
OLDEST_NODE := $(call node,$(MIN_NODE).0)
NEWEST_NODE := $(call node,26)
other-nodes: $(OLDEST_NODE) $(call node,22) $(NODE24) $(NEWEST_NODE)

# docs/internals/releasing.md describes the steps of a release.
release: tools $(OLDEST_NODE) $(NEWEST_NODE) ## check the limits on time and memory, build the package twice, run the README's examples on it, and write release/; publishes nothing
	@node bench/dist/main.js limits
	@node dist-tools/release/main.js $(OLDEST_NODE) $(NEWEST_NODE)

# Downloads a Node release and extracts only its binary. `npm install` would take a minute, because it also writes
# thousands of header files.
.node/%/bin/node:
	@mkdir -p .node/$*
	cd .node/$* && archive=$$(npm pack --prefer-offline --loglevel=error $(NODE_PACKAGE)@$*) && \
	tar -xzf $$archive --strip-components=1 package/bin/node && rm $$archive && bin/node --version >/dev/null || \
	{ rm -f bin/node; echo 'make: npm has no Node $* that runs on this system; make bench takes one of your own: NODE24=PATH'; exit 1; }

# bench/README.md describes each benchmark and its variables.
bench: build $(NODE24) $(if $(filter kubernetes,$(NAME)),$(foreach release,$(or $(NODES),20),$(call node,$(release)))) ## measure a whole cluster and compare the store with etcd, or run one benchmark (NAME=kubernetes, NAME=list)
	@NODE24=$(NODE24) bench/run.sh $(NAME)

clean: ## remove all build outputs
	rm -rf release coverage $(PACKAGES:=/dist) $(PACKAGES:=/dist-test) $(PACKAGES:=/gen) dist-test dist-tools packages/cli/dist-store bench/dist .node node_modules/.installed*
