//! Configures the linker for symbols that Node.js provides at load time.

fn main() {
    napi_build::setup();
}
