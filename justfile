# `verify` never writes to the sources; `fix` does.

# Shows the recipes.
default:
    @just --list

# Runs the first tier, as CI does.
verify:
    cargo xtask test
    cargo xtask check

# Formats, and applies what clippy suggests.
fix:
    cargo clippy --fix --workspace --all-targets --allow-dirty --allow-staged
    cargo fmt --all
    npm --prefix packages/conflux run format

# Saves the examples' current output as their expected output, and regenerates the references.
bless:
    cargo xtask bless

# Opens a prompt on a three-node cluster.
dev app="examples/words/app.js":
    cargo run -- dev {{app}}

# Injects faults into real nodes for the given minutes, and checks every answer.
chaos minutes="1":
    cargo xtask chaos --minutes {{minutes}}

# Measures throughput, latency and memory on this machine.
bench:
    cargo run --release -- bench
    cargo bench --package conflux-core
