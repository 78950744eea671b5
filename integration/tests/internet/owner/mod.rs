//! `ullage vendor`: the commands that a disk's owner can run with only a join token.

mod machine;

use anyhow::{Context as _, ensure};
use machine::Machine;
use serde_json::{Value, json};
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Placement, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::{binary, ready_deadline};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::settle;

const BUCKET: &str = "owner";
const KEYS: [&str; 3] = ["a", "b", "c"];
/// High enough that a megabyte earns something within a second.
const PRICE: &str = "1000000000000000";
const EXCESSIVE_PRICE: &str = "2000000000000000";

fn content(key: &str) -> Content {
    Content::new(1, key, 300_000)
}

/// Returns a plan with one ordinary vendor.
fn plan() -> Plan {
    Plan {
        metads: 1,
        gateways: 1,
        agents: vec![AgentPlan::default()],
        copies: 1,
        ..Plan::default()
    }
}

/// Stores the objects with two copies, which puts one on `machine` while there is only one other vendor.
async fn store(fault: Option<Fault>, cluster: &Cluster, machine: &Machine) -> anyhow::Result<Value> {
    cluster
        .admin(0)
        .run(&["class", "set", "STANDARD", "--copies", "2", "--max-price", PRICE])?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    for key in KEYS {
        let put = async || s3.put(BUCKET, key, Body::Content(content(key))).await;
        settle::during(fault, settle::deadline(), put).await?;
    }
    machine
        .wait_for_status(|status| {
            status["space"]["used_bytes"].as_u64() >= Some(900_000)
                && status["traffic"]["received_bytes"].as_u64() >= Some(900_000)
                && status["state"] == "online"
                && status["problems"] == json!([])
        })
        .await
}

async fn read(cluster: &Cluster) -> anyhow::Result<()> {
    for key in KEYS {
        let get = async || cluster.s3(0).check(BUCKET, key, content(key)).await;
        settle::during(Fault::VendorOutage, settle::deadline(), get).await?;
    }
    Ok(())
}

async fn add_vendor(cluster: &mut Cluster) -> anyhow::Result<usize> {
    let index = cluster.add_agent(&AgentPlan::default())?;
    cluster.agents[index].restart().await?;
    Ok(index)
}

fn has_problem(status: &Value, code: &str) -> bool {
    let mut problems = status["problems"].as_array().into_iter().flatten();
    problems.any(|problem| problem["code"] == code)
}

/// Runs `leave` to completion.
async fn leave(cluster: &Cluster, machine: &mut Machine) -> anyhow::Result<()> {
    machine.expect(
        &["leave", &machine.disk],
        0,
        "You can switch this machine off and delete",
    )?;
    machine.expect_removal("has left the cluster").await?;
    cluster.admin(0).wait_until_healthy(settle::deadline()).await?;
    read(cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn owner_joins_resumes_and_leaves() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan { metads: 3, ..plan() }).await?;
    // On loopback, each test has its own addresses, so the agents must not listen on all addresses.
    let host = cluster.agents[0].host.clone();
    let listen = host.at(9340).to_string();
    let mut machine = Machine::new(host)?;
    let token = fail_to_join(&cluster, &machine, &listen)?;

    let token_file = machine.file("token");
    std::fs::write(&token_file, &token)?;
    let flags = [
        "--listen",
        &listen,
        "--price",
        PRICE,
        "--capacity",
        "2GiB",
        "--monthly-traffic",
        "1TB",
    ];
    let printed = machine.join(&token_file.to_string_lossy(), &flags).await?;
    ensure!(printed.contains(&format!("reachable at {listen}")), "{printed}");
    let status = store(None, &cluster, &machine).await?;
    let name = status["name"].as_str().context("no name")?;
    ensure!(!status.to_string().contains("vendor-1"), "{status:#}");
    machine.expect(&["status", &machine.disk], 0, "931 GiB per month")?;
    machine.expect(&["run", &machine.disk], 1, "already running")?;
    let other_disk = machine.file("other").display().to_string();
    machine.expect(
        &["join", &token, &other_disk, "--listen", &listen],
        1,
        "already used",
    )?;

    join_unreachable_and_get_revoked(&cluster, name).await?;

    machine.agent.kill()?;
    let status = machine.status()?;
    ensure!(
        status["current"] == true && has_problem(&status, "agent_stopped"),
        "{status:#}"
    );
    let printed = machine.join(&token, &[]).await?;
    ensure!(printed.contains(&format!("reachable at {listen}")), "{printed}");
    ensure!(printed.contains("the token is not used"), "{printed}");
    let is_state_restored = |status: &Value| {
        status["name"] == name
            && status["traffic"]["monthly_limit_bytes"] == 1_000_000_000_000_u64
            && status["earnings"]["total_micro"].as_u64() > Some(0)
    };
    machine.wait_for_status(is_state_restored).await?;

    check_leave_blockers(&mut cluster, &mut machine, name).await?;
    leave(&cluster, &mut machine).await?;
    let status = machine.status()?;
    ensure!(
        status["state"] == "left" && status["problems"] == json!([]),
        "{status:#}"
    );
    let ledger_entries = cluster.admin(0).run(&["--json", "settlement"])?;
    let ledger_entries: Vec<Value> = serde_json::from_str(&ledger_entries)?;
    let own = ledger_entries.iter().filter(|entry| entry["name"] == name);
    let owed: u64 = own.filter_map(|entry| entry["amount_micro"].as_u64()).sum();
    ensure!(
        owed > 0 && status["earnings"]["total_micro"] == owed,
        "{ledger_entries:?}\n{status:#}"
    );

    let unused_token = cluster.admin(0).invite_vendor()?;
    cluster.kill_all()?;
    let mut late =
        machine.spawn(machine.command(&["join", &unused_token, &other_disk, "--listen", &listen])?)?;
    let printed = machine.expect(&["status", &machine.disk], 1, "These figures are from")?;
    ensure!(printed.contains(&format!("{name}: left")), "{printed}");
    Machine::wait_for(&late, "cannot reach the cluster's metadata service").await?;
    ensure!(late.wait_exit(settle::deadline()).await?.code() == Some(1));
    Ok(())
}

/// Makes several join attempts that fail, and returns the token, which is still valid.
fn fail_to_join(cluster: &Cluster, machine: &Machine, listen: &str) -> anyhow::Result<String> {
    let admin = cluster.admin(0);
    let invited = admin.output(&["invite", "vendor"])?;
    let token = String::from_utf8(invited.stdout)?.trim().to_owned();
    let advice = String::from_utf8(invited.stderr)?;
    ensure!(
        advice.contains(&format!("ullage vendor join {token} DIRECTORY")),
        "{advice}"
    );

    let join = |token: &str, directory: &str, flags: &[&str], status, text| {
        let arguments = [&["join", token, directory, "--listen", listen], flags].concat();
        machine.expect(&arguments, status, text)
    };
    let (photo, scratch) = (
        machine.file("photo"),
        machine.file("scratch").display().to_string(),
    );
    std::fs::write(&photo, "mine")?;
    join(
        &token,
        &machine.file("").to_string_lossy(),
        &[],
        2,
        "is not empty",
    )?;
    join(
        &token,
        &photo.join("below").to_string_lossy(),
        &[],
        2,
        "cannot use",
    )?;
    join(
        &token[..token.len() - 2],
        &scratch,
        &[],
        2,
        "incomplete or invalid",
    )?;
    join(&token, &scratch, &["--capacity", "500"], 2, "with a unit")?;
    join(&token, &scratch, &["--price", "0.005"], 2, "write 5000")?;
    join(
        &token,
        &scratch,
        &["--name", "vendor-1"],
        1,
        "the name vendor-1 is taken",
    )?;
    let expired = admin.run(&["invite", "vendor", "--ttl", "1ms"])?;
    // Use a name that is taken, so that the attempt cannot succeed before cluster time has passed the token's
    // expiry.
    let attempt = || {
        join(
            expired.trim(),
            &scratch,
            &["--name", "vendor-1"],
            1,
            "has expired",
        )
    };
    (0..100)
        .find_map(|_| attempt().ok())
        .context("the token did not expire")?;
    machine.expect(&["status", &machine.disk], 2, "is not a vendor's directory")?;
    Ok(token)
}

/// A second vendor with the same host name reads its token from standard input, and advertises a closed port.
async fn join_unreachable_and_get_revoked(cluster: &Cluster, taken_name: &str) -> anyhow::Result<()> {
    let mut machine = Machine::new(cluster.agents[0].host.clone())?;
    let invitation = ["invite", "vendor", "--probation"];
    std::fs::write(machine.file("token"), cluster.admin(0).run(&invitation)?)?;
    let [listen, closed] = [9342, 9343].map(|port| machine.host.at(port).to_string());
    let mut command = machine.host.command("sh".as_ref());
    command
        .args(["-c", r#"exec "$@" < "$0""#])
        .arg(machine.file("token"))
        .arg(binary()?);
    command.args([
        "vendor",
        "join",
        "-",
        &machine.disk,
        "--listen",
        &listen,
        "--advertise",
        &closed,
    ]);
    let printed = machine.start_with(command).await?;
    let reason = format!("outbound-only, because no gateway can connect to {closed}");
    ensure!(
        printed.contains(&reason) && printed.contains("`vendor_listen`"),
        "{printed}"
    );
    let status = machine.status()?;
    let name = status["name"].as_str().context("no name")?;
    ensure!(name.starts_with(&format!("{taken_name}-")), "{status:#}");
    ensure!(has_problem(&status, "no_gateway_port"), "{status:#}");
    ensure!(status["backup"]["stored_bytes"].is_u64(), "{status:#}");
    ensure!(status["probation_audits_left"].as_u64() > Some(0), "{status:#}");
    cluster.admin(0).run(&["vendor", "revoke", "--yes", name])?;
    machine
        .expect_removal("was revoked by the cluster's operator")
        .await
}

/// Checks each condition that blocks leaving. On return the vendor is leaving and nothing blocks it.
async fn check_leave_blockers(
    cluster: &mut Cluster,
    machine: &mut Machine,
    name: &str,
) -> anyhow::Result<()> {
    let admin = cluster.admin(0);
    let disk = machine.disk.clone();
    let cancel = ["leave", &disk, "--cancel"];
    cluster.wait_for_vendors(2).await?;
    let mut leaving = machine.start_leaving()?;
    Machine::wait_for(&leaving, "no other vendor can take the copies").await?;
    let status = admin.status()?;
    let finding = status.finding("vendor_leaving");
    ensure!(
        finding.is_some_and(|it| it.cause.contains("cannot do without it")),
        "{status:?}"
    );
    machine.expect(&cancel, 0, "stays in the cluster")?;
    Machine::wait_for(&leaving, "leaving was cancelled").await?;
    leaving.kill()?;

    admin.run(&["repair", "pause"])?;
    let mut leaving = machine.start_leaving()?;
    add_vendor(cluster).await?;
    Machine::wait_for(&leaving, "the operator has paused").await?;
    leaving.kill()?;
    admin.run(&["vendor", "drain", name])?;
    machine.expect(&cancel, 1, "Only the operator can stop that")?;
    let status = machine.status()?;
    ensure!(
        status["draining"] == true && status["leaving"] == false,
        "{status:#}"
    );

    machine.agent.kill()?;
    admin.run(&["vendor", "cancel", name])?;
    let mut leaving = machine.start_leaving()?;
    Machine::wait_for(&leaving, "the agent is not running").await?;
    leaving.kill()?;
    machine.start_with(machine.command(&["run", &disk])?).await?;
    admin.run(&["repair", "resume"]).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn owner_behind_nat_needs_no_settings() -> anyhow::Result<()> {
    if let Some(reason) = Placement::Namespaces.unavailable() {
        skip("owner_behind_nat_needs_no_settings", &reason);
        return Ok(());
    }
    let mut cluster = Cluster::start(Plan {
        placement: Placement::Namespaces,
        vendor_port: true,
        ..plan()
    })
    .await?;
    let admin = cluster.admin(0);

    // This machine has a forwarded port. Its high price keeps data off it while its address changes.
    let mut forwarded = Machine::new(cluster.add_host(None, true)?)?;
    let mut unforwarded = Machine::new(cluster.add_host(None, true)?)?;
    let router = forwarded.host.clone();
    router.nat()?.forward_port(router.at(9320))?;
    let tokens = [admin.invite_vendor()?, admin.invite_vendor()?];
    let (printed, printed_unforwarded) = tokio::try_join!(
        forwarded.join(&tokens[0], &["--price", EXCESSIVE_PRICE, "--name", "forwarded"]),
        unforwarded.join(&tokens[1], &[]),
    )?;
    let public = router.nat()?.public_address();
    ensure!(
        printed.contains(&format!("reachable at {public}:9320")),
        "{printed}"
    );
    let moved = cluster.unused_address()?;
    router.nat()?.change_public_address(moved)?;
    router.nat()?.forward_port(router.at(9320))?;

    let public = unforwarded.host.nat()?.public_address();
    let reason = format!("outbound-only, because no gateway can connect to {public}:9320");
    ensure!(printed_unforwarded.contains(&reason), "{printed_unforwarded}");
    store(Some(Fault::Partition), &cluster, &unforwarded).await?;
    unforwarded.expect(&["status", &unforwarded.disk], 0, &reason)?;
    cluster.agents[0].kill()?;
    read(&cluster)
        .await
        .context("reading from the vendor behind the router")?;
    cluster.agents[0].restart().await?;

    // The replacement shares its host with an agent that occupies both default ports.
    let mut neighbour = Machine::new(cluster.agents[0].host.clone())?;
    let printed = neighbour
        .join(&admin.invite_vendor()?, &["--zone", "next-door"])
        .await?;
    ensure!(
        printed.contains(&format!("reachable at {}", neighbour.host.at(9322))),
        "{printed}"
    );
    leave(&cluster, &mut unforwarded).await?;

    Machine::wait_for(&forwarded.agent, &format!("reachable at {moved}:9320")).await?;
    forwarded
        .wait_for_status(|status| status["problems"] == json!([]))
        .await?;
    forwarded.agent.stop().await
}

/// Joins with `--outbound-only`, although the gateway could reach the machine, and stores the objects there.
async fn join_outbound_only(cluster: &Cluster) -> anyhow::Result<Machine> {
    let mut machine = Machine::new(cluster.agents[0].host.clone())?;
    let listen = machine.host.at(9340).to_string();
    let token = cluster.admin(0).invite_vendor()?;
    let printed = machine
        .join(&token, &["--outbound-only", "--listen", &listen])
        .await?;
    ensure!(
        printed.contains("outbound-only, because --outbound-only is set"),
        "{printed}"
    );
    let status = store(None, cluster, &machine).await?;
    ensure!(status["connectivity"]["outbound_only"] == true, "{status:#}");
    settle::until(ready_deadline(), async || {
        let addresses = machine.listening_addresses()?;
        ensure!(
            addresses.len() == 1,
            "expected only the metrics port: {addresses:?}"
        );
        Ok(())
    })
    .await?;
    Ok(machine)
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_agent_stops_and_outbound_only_vendor_serves_its_data() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        vendor_port: true,
        ..plan()
    })
    .await?;
    let mut machine = join_outbound_only(&cluster).await?;
    cluster.admin(0).run(&["vendor", "revoke", "--yes", "vendor-1"])?;
    let agent = &mut cluster.agents[0];
    for is_running in [true, false] {
        if !is_running {
            agent.spawn()?;
        }
        let status = agent.daemon.wait_exit(settle::deadline()).await?;
        let log = agent.daemon.log_tail();
        let last = log.lines().last().unwrap_or_default();
        ensure!(
            status.code() == Some(77) && last.contains("removed from the cluster"),
            "{status}:\n{log}"
        );
    }
    check_downloads(&mut cluster, &mut machine).await?;
    machine.agent.kill()
}

/// Reads from `machine`, which is the only vendor, before and after it is killed.
async fn check_downloads(cluster: &mut Cluster, machine: &mut Machine) -> anyhow::Result<()> {
    let bytes = 3 * ullage_model::units::stored_bytes(300_000);
    let has_reads = |status: &Value, rounds: u64| {
        let totals = &status["downloads"];
        totals["sent_bytes"] == rounds * bytes && totals["confirmed_bytes"] == rounds * bytes
    };
    read(cluster).await?;
    let before = machine.wait_for_status(|status| has_reads(status, 1)).await?;
    machine.expect(&["status", &machine.disk], 0, "879 KiB confirmed")?;

    machine.agent.kill()?;
    let run = machine.command(&["run", &machine.disk])?;
    machine.start_with(run).await?;
    read(cluster).await?;
    // The gateway confirms its last batch when it stops.
    cluster.gateways[0].stop().await?;
    let after = machine.wait_for_status(|status| has_reads(status, 2)).await?;
    ensure!(
        after["downloads"]["since"] == before["downloads"]["since"],
        "{after:#}"
    );
    Ok(())
}
