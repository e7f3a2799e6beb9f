//! A cluster goes from one version of a crate to the next, a node at a time, while it serves.
//!
//! ```text
//! cargo run -p conflux-example-upgrade
//! ```

use std::error::Error;

use bookings::{Booking, Method};
use conflux::channel::tcp::{TcpChannel, TcpOptions};
use conflux::{Container, FileDisk, Node};
use tempfile::TempDir;

type Ended<T> = Result<T, Box<dyn Error>>;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The machines: each has a disk and an address.
struct Machines {
    disks: TempDir,
    addresses: [String; 3],
}

impl Machines {
    /// Starts a program on one of them.
    async fn start<C: Container>(&mut self, machine: usize, program: C) -> Ended<(Node<C>, TcpChannel)> {
        let channel = TcpChannel::bind(TcpOptions::new(&*self.addresses[machine])).await?;
        self.addresses[machine] = channel.local_address().to_string();
        let disk = FileDisk::new(self.disks.path().join(NAMES[machine]));
        let node = Node::builder(program, NAMES[machine]).founders(NAMES).disk(disk).channel(channel.clone());
        Ok((node.open().await?, channel))
    }

    /// Tells a machine where the others are.
    fn introduce(&self, channel: &TcpChannel, machine: usize) -> Ended<()> {
        for other in (0..NAMES.len()).filter(|other| *other != machine) {
            channel.set_peer(NAMES[other], &*self.addresses[other])?;
        }
        Ok(())
    }
}

fn book(room: u32, hour: u32, who: &str) -> Booking {
    Booking { room, hour, who: who.into() }
}

#[tokio::main]
async fn main() -> Ended<()> {
    let mut machines = Machines { disks: tempfile::tempdir()?, addresses: NAMES.map(|_| "127.0.0.1:0".into()) };
    let mut released = Vec::new();
    for machine in 0..NAMES.len() {
        released.push(machines.start(machine, bookings_1::Bookings).await?);
    }
    for (machine, (_, channel)) in released.iter().enumerate() {
        machines.introduce(channel, machine)?;
    }
    released[0].0.perform(bookings_1::Method::Book(book(1, 9, "anna"))).await?;
    println!("three nodes run version {}", released[0].0.container().version());

    let mut upgraded = Vec::new();
    for machine in (0..NAMES.len()).rev() {
        let (node, channel) = released.pop().ok_or("each machine has a node")?;
        node.close().await;
        channel.close().await;
        let (node, channel) = machines.start(machine, bookings::upgrading()?).await?;
        machines.introduce(&channel, machine)?;
        let done = node.perform(Method::Book(book(2, 9 + machine as u32, "ben"))).await?;
        println!("{} has the new program, and serves: {:?}", node.id(), done.action.as_deref());
        upgraded.push((node, channel));
    }

    // With the last restart the cluster goes on with the new version by itself.
    let (node, _) = &upgraded[0];
    let mut states = node.watch_state();
    while node.container().version() < 2 {
        states.next().await.ok_or("the node is open")?;
    }
    println!("the cluster runs version 2");
    node.perform(Method::Cancel { room: 1, hour: 9 }).await?;
    for (node, _) in upgraded.iter().rev() {
        println!("{}: {:?}", node.id(), **node.linearizable_state().await?);
    }
    for (node, channel) in &upgraded {
        node.close().await;
        channel.close().await;
    }
    Ok(())
}
