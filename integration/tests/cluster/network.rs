//! Checks the simulated network that the partition tests depend on: hosts reach each other, each router
//! decrements the TTL, and links can be cut in one or both directions and restored.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use anyhow::Context as _;
use ullage_integration::clients::{find, repository, skip};
use ullage_integration::cluster::{Direction, Host, Network, Placement};

/// The initial TTL of datagrams on Linux.
const TTL: u32 = 64;

fn datagrams(host: &Host, mode: &str, address: &Host) -> anyhow::Result<Command> {
    let script = repository().join("integration/tests/scripts/datagrams.py");
    let wrapper = host.wrapper();
    let (program, arguments) = wrapper
        .split_first()
        .context("the host has no network namespace")?;
    let mut command = Command::new(program);
    let python = find("python3").context("python3 is not installed")?;
    command.args(arguments).arg(python).arg(script);
    command.args([mode, &address.ip.to_string()]);
    Ok(command)
}

/// A datagram server on a host. It is killed when dropped.
struct DatagramServer(Child);

impl DatagramServer {
    fn on(host: &Host) -> anyhow::Result<Self> {
        let mut child = datagrams(host, "serve", host)?.stdout(Stdio::piped()).spawn()?;
        let stdout = child.stdout.take().context("the server's stdout is not piped")?;
        let server = Self(child);
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line)?;
        assert_eq!(line.trim_end(), "serving");
        Ok(server)
    }
}

impl Drop for DatagramServer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Sends a datagram that is expected to arrive, and returns the response.
fn probe(from: &Host, to: &Host) -> anyhow::Result<String> {
    probe_within(from, to, 60)
}

fn probe_within(from: &Host, to: &Host, seconds: u32) -> anyhow::Result<String> {
    let output = datagrams(from, "ask", to)?.arg(seconds.to_string()).output()?;
    Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
}

#[test]
fn hosts_are_reachable_unless_cut_and_routers_decrement_ttl() -> anyhow::Result<()> {
    let name = "hosts_are_reachable_unless_cut_and_routers_decrement_ttl";
    if let Some(reason) = Placement::Namespaces.unavailable() {
        skip(name, &reason);
        return Ok(());
    }
    let mut network = Network::new(Placement::Namespaces)?;
    let (near, also_near, far) = (network.add(0)?, network.add(0)?, network.add(3)?);
    let _servers = [
        DatagramServer::on(&near)?,
        DatagramServer::on(&also_near)?,
        DatagramServer::on(&far)?,
    ];
    let hops = |routers: u32| (TTL - routers).to_string();

    assert_eq!(probe(&near, &also_near)?, hops(0));
    assert_eq!(probe(&near, &far)?, hops(3));
    assert_eq!(probe(&far, &near)?, hops(3));

    near.cut(&far, Direction::Out)?;
    assert_eq!(probe_within(&near, &far, 1)?, "nothing");
    assert_eq!(
        probe(&near, &also_near)?,
        hops(0),
        "only the link to the named host is cut"
    );
    near.heal()?;
    assert_eq!(probe(&near, &far)?, hops(3));

    near.cut(&also_near, Direction::In)?;
    assert_eq!(probe_within(&also_near, &near, 1)?, "nothing");
    near.heal()?;
    assert_eq!(probe(&also_near, &near)?, hops(0));
    Ok(())
}
