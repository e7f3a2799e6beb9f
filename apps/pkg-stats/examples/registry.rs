//! A mock registry with some packages, for trying the site without the real one:
//!
//! ```text
//! cargo run --example registry                 names its address
//! cargo run -- --registry ADDRESS --downloads ADDRESS
//! ```

#[allow(dead_code, missing_docs, unreachable_pub, reason = "the tests need more of it")]
#[path = "../tests/registry/mod.rs"]
mod registry;

fn main() {
    let address = registry::Registry::new().start();
    println!("http://{address}");
    loop {
        std::thread::park();
    }
}
