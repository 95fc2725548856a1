# The daily verbs of KeplerFS. `make` alone lists them.

CARGO ?= cargo
# The Cargo profile of `make build` and `make package`. `make run` uses `quick`.
PROFILE = release
# For another processor, such as aarch64-unknown-linux-gnu.
TARGET =
# Where cargo leaves the programs, and where `make build` copies them.
BUILT ?= $(or $(CARGO_TARGET_DIR),target)/$(if $(TARGET),$(TARGET)/)$(patsubst dev,debug,$(PROFILE))
DIST ?= dist
SEEDS ?=
# Only tests with this word in their names.
T ?=
FULL ?=
comma := ,
export T FULL SEEDS
ifeq ($(TARGET),aarch64-unknown-linux-gnu)
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER ?= aarch64-linux-gnu-gcc
endif
COMPILE = $(CARGO) build --profile $(PROFILE) --locked --bins$(if $(TARGET), --target $(TARGET))
WINDOWS := x86_64-pc-windows-gnu
# The system that `make zip` builds for.
CLIENT = $(WINDOWS)
# Whether `make package` also packs the Windows client. By default it does if the tools for that are installed.
ZIP ?= $(shell test -d "$$(rustc --print target-libdir --target $(WINDOWS))" && command -v x86_64-w64-mingw32-gcc >/dev/null && command -v nasm)

.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
.PHONY: help run build package zip release tools ui test lint browser interop long rest everything check client deny sim cluster conformance bench fmt clean

help: ## List these verbs
	@grep -hE '^[a-z]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 13

run: build ## Build quickly and start a three-node cluster; PROFILE=release for full speed
	$(DIST)/kepler dev --nodes 3
run: PROFILE = quick

build: ## Leave dist/kepler-node and dist/kepler, optimised; with the browser UI where npm is
	@if command -v npm >/dev/null; then $(MAKE) --no-print-directory ui || echo 'the browser UI could not be built: the node will show a plain page'; \
	else echo 'npm is not here: the node will show a plain page instead of the browser UI'; fi
	$(COMPILE)
	install -D -t $(DIST) $(BUILT)/kepler-node $(BUILT)/kepler
	@[ $(PROFILE) = release ] || echo '$(DIST)/ has a $(PROFILE) build; make build replaces it with the optimised one, for real use and benchmarks'

package: ui ## Leave a .deb, a tarball and a zip for Windows in dist/; TARGET=aarch64-unknown-linux-gnu for arm64
	$(COMPILE)
	packaging/build $(PACKAGE_FLAGS) $(BUILT) $(DIST)
	@$(if $(ZIP),$(MAKE) --no-print-directory zip,echo 'no zip for Windows was built; docs/guide/CLIENTS.md lists what that needs')

zip: ## Leave only the zip with kepler.exe in dist/; on a Mac, CLIENT=aarch64-apple-darwin for its client
	$(CARGO) build --profile $(PROFILE) --locked --package kepler --target $(CLIENT)
	packaging/build $(PACKAGE_FLAGS) $(or $(CARGO_TARGET_DIR),target)/$(CLIENT)/$(patsubst dev,debug,$(PROFILE)) $(DIST)

release: ## Run the release check, and leave packages with checksums in dist/release; STEPS='a b' for some steps
	packaging/release $(STEPS)

tools: ## Install the compilers and emulators for arm64 and Windows, as root on Debian or Ubuntu
	tests/tools/install cross

ui: frontend/build/index.html ## Build the browser UI, which the next build of the node embeds

# Where nothing changed since the last time, nothing is built.
UI_SOURCES := $(shell find frontend/src frontend/static frontend/scripts docs/guide docs/reference docs/images -type f 2>/dev/null) \
  docs/README.md frontend/package-lock.json frontend/svelte.config.js frontend/vite.config.ts frontend/tsconfig.json

frontend/build/index.html: frontend/node_modules/.package-lock.json $(UI_SOURCES)
	cd frontend && npm run build && touch build/index.html

# Its types, components and functions; some of them are held against the documents and vectors of the nodes.
frontend/.svelte-kit/checked: frontend/node_modules/.package-lock.json $(UI_SOURCES) docs/reference/API.md docs/openapi.json tests/vectors/unixfs.json
	cd frontend && npm run check && NO_COLOR=1 npm test && touch .svelte-kit/checked

frontend/node_modules/.package-lock.json: frontend/package-lock.json
	@command -v npm >/dev/null || { echo 'the browser UI needs npm, which comes with Node.js 20.19 or later' >&2; exit 1; }
	cd frontend && npm ci && touch node_modules/.package-lock.json

test: ## The core tests: crates, simulations and real nodes, without root; T=word also selects from the scenarios
	tests/tools/install runner
	tests/tools/run test

lint: ## Formatting, clippy, the linters of scripts, and the web UI's checks
	tests/tools/install linters
	tests/tools/run lint

browser: ## The browser UI in Chromium, against real clusters
	tests/tools/install
	tests/tools/run browser

long: ## All scenarios but the browser's: further faults, other projects' programs, and what needs root
	tests/tools/install
	tests/tools/run long

interop: long ## The same as make long

rest: ## What CI runs after make test: the linters, and all but the costliest scenarios
	tests/tools/install
	tests/tools/run rest

everything: ## The core tests, the linters and all scenarios
	tests/tools/install
	tests/tools/run everything

check: ## While you work: make lint, and the unit tests
	tests/tools/install linters
	tests/tools/run check

client: ## The client's tests that need no node and nothing of Linux
	$(CARGO) test --locked --no-fail-fast --lib $(addprefix --package=kepler-,sync requests terminal $(UNIX_CRATES))
	$(CARGO) test --locked --no-fail-fast --package=kepler --test=commands -- lost_answers:: no_node:: refusals:: several_nodes::
# Their tests use symbolic links and modes.
client: UNIX_CRATES = $(if $(filter Windows_NT,$(OS)),,local transfer folder-sync)

deny: ## Check the dependencies' advisories, licences and sources; needs cargo-deny and a network
	$(CARGO) deny --locked --workspace check

sim: ## Simulations; SEEDS=10000 for more, FULL=1 for hours: 10,000 nodes, 24 h of loss
	tests/tools/install runner
	tests/tools/run sim

cluster: ## Tests on real processes; FULL=1 for the full numbers
	tests/tools/install
	tests/tools/run cluster

conformance: ## Every client of S3 and every program on a mount, in full; installs them
	tests/tools/install conformance
	FULL=1 T=$(or $(T),clients::$(comma)mounts::) tests/tools/run cluster

bench: ## Measure throughput (T=rivals), nodes and features into target/bench; T=household, history, mounts, homes, sync or ageing for other pages
	tests/benches/run

fmt: ## Format all code
	$(CARGO) fmt --all

clean: ## Remove everything that was built
	$(CARGO) clean
	rm -rf dist frontend/build frontend/generated frontend/.svelte-kit frontend/node_modules
