//! Runs the channel contract against TCP, with one endpoint for each name.

use super::secured::Authority;
use super::*;
use crate::channel::contract;

/// The endpoints of all nodes, which know each other's addresses.
struct Network {
    options: Box<dyn Fn(&str) -> TcpOptions + Send + Sync>,
    endpoints: tokio::sync::Mutex<LiteMap<Name, TcpChannel>>,
}

impl Channel for Network {
    fn attach(&self, name: Name) -> BoxFuture<'_, Result<Attachment, ChannelError>> {
        Box::pin(async move {
            let mut endpoints = self.endpoints.lock().await;
            let channel = match endpoints.get(&name) {
                Some(channel) => channel.clone(),
                None => TcpChannel::bind((self.options)(&name)).await?,
            };
            let attachment = channel.attach(name.clone()).await?;
            for (other, endpoint) in &*endpoints {
                if *other != name {
                    channel.set_peer(other, endpoint.local_address().to_string())?;
                    endpoint.set_peer(&name, channel.local_address().to_string())?;
                }
            }
            endpoints.insert(name, channel);
            Ok(attachment)
        })
    }
}

fn network(options: impl Fn(&str) -> TcpOptions + Send + Sync + 'static) -> Arc<dyn Channel> {
    Arc::new(Network { options: Box::new(options), endpoints: Default::default() })
}

async fn plain() -> Arc<dyn Channel> {
    network(|_| loopback())
}

async fn secured() -> Arc<dyn Channel> {
    let authority = Authority::new();
    let options = move |name: &str| {
        // An invalid node name cannot have a certificate either.
        let files = authority.files(if check_name(name).is_ok() { name } else { "nobody" });
        loopback().tls(files)
    };
    network(options)
}

contract::test_each_check!(plain_keeps_the_contract, plain);
contract::test_each_check!(secured_keeps_the_contract, secured);
