//! Tests the client against a mock registry.

use super::*;

#[allow(dead_code, unreachable_pub, reason = "other tests need more of it")]
#[path = "../../tests/registry/mod.rs"]
mod stand_in;

#[tokio::test]
async fn an_unchanged_package_is_not_read_again() {
    let address = format!("http://{}", stand_in::Registry::new().start());
    let config = NpmConfig::of(&crate::npmrc::Npmrc::default(), Some(&address), Some(&address)).expect("it is valid");
    let registry = Registry::new(config).expect("there are no files to read");
    let Ok(Fetched::Found(Found::Package(package))) = registry.package("react", None, None).await else {
        panic!("there is such a package")
    };
    assert!(package.etag.is_some());
    assert!(matches!(registry.package("react", None, package.etag.clone()).await, Ok(Fetched::Unchanged)));
    assert!(matches!(registry.package("no-such-package", None, None).await, Ok(Fetched::Nothing)));
    let names: Vec<String> = (0..DOWNLOADS_MAX).map(|n| format!("many-{}", 3 * n)).collect();
    let counted = registry
        .downloads(&names, Calendar { today: u32::MAX, counted_until: None })
        .await
        .expect("so many can be asked for");
    assert_eq!(counted.len(), DOWNLOADS_MAX);
    assert_eq!(counted.iter().filter(|(_, found)| *found == Found::Nothing).count(), DOWNLOADS_MAX - 100);
}
