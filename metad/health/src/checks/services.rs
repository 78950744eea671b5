//! Checks the gateways and the work that they do, and the changes that involve every service.

use super::Findings;
use crate::facts::Facts;
use crate::text::services::{self as text, service_names};
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::fat::query;
use ullage_model::levels::RUNNING_AGE_LEVEL;
use ullage_model::limits::SESSION_MS;
use ullage_model::namespace::import::{self, Import, JobState};
use ullage_model::namespace::{lifecycle, outbox, reports};
use ullage_protocol::cluster_ca::{CaUsage, ServiceKind};

/// A gateway renews its session three times per `SESSION_MS`. One whose renewal is a whole interval late has stopped.
const GATEWAY_SILENT_MS: u64 = SESSION_MS * 2 / 3;

pub(super) fn gateways(facts: &Facts<'_>) -> Findings {
    let (gateways, isolated) = (&facts.leader.gateways, &facts.leader.isolated_gateways);
    let mut findings = Vec::new();
    findings.extend(
        isolated
            .first()
            .map(|it| text::isolated(isolated.len(), it, facts.noun)),
    );
    for missing in &facts.leader.missing_vendors {
        // A gateway without a session has just stopped.
        let gateway = gateways.iter().find(|it| it.instance == missing.gateway);
        let example = missing.vendors.iter().find_map(|it| facts.vendors.get(it));
        if let Some((gateway, example)) = gateway.zip(example) {
            findings.push(text::lacks_vendors(&gateway.name, &example.row.name, missing));
        }
    }
    for gateway in gateways {
        let name = &gateway.name;
        findings.extend(gateway.clone.as_ref().map(|it| text::cloned(name, it)));
        findings.extend(
            gateway
                .log_problem
                .as_ref()
                .map(|it| text::log_incomplete(name, it)),
        );
    }
    let is_any_serving = gateways.iter().any(|it| it.silent_ms < GATEWAY_SILENT_MS);
    findings.extend((!is_any_serving).then(text::no_gateway));
    Ok(findings)
}

pub(super) fn clock_and_upgrade(facts: &Facts<'_>) -> Findings {
    let level = query::cluster(facts.rows)?.map_or(FORMAT_LEVEL, |row| row.format_level);
    let is_finalized = level >= RUNNING_AGE_LEVEL;
    let clock = lifecycle::unconfirmed_clock(facts.rows)?.map(|(leader, expected)| {
        let difference_ms = leader.0.abs_diff(expected.0);
        match leader > expected {
            true => text::clock_ahead(difference_ms, is_finalized),
            false if is_finalized => text::clock_behind(difference_ms),
            false => text::clock_set_back(difference_ms),
        }
    });
    let upgrade = (level < FORMAT_LEVEL).then(text::unfinalized);
    Ok(clock.into_iter().chain(upgrade).collect())
}

pub(super) fn deliveries(facts: &Facts<'_>) -> Findings {
    let mut findings = Vec::new();
    for outbox::Target { row, queue, .. } in outbox::targets(facts.rows)? {
        findings.extend(match queue.error {
            _ if queue.is_removed || queue.waiting == 0 => None,
            _ if queue.waiting >= row.queue_limit => Some(text::delivery_failing(&row.name, None)),
            error => error.map(|error| text::delivery_failing(&row.name, Some(&error))),
        });
    }
    let buckets = outbox::failed_buckets(facts.rows)?;
    findings.extend(buckets.iter().map(|bucket| text::replication_failed(bucket)));
    for (bucket, id, reason) in reports::backlog(facts.rows, facts.leader.wall)?.failures {
        findings.push(text::inventory_failing(&format!("{bucket}/{id}"), &reason));
    }
    Ok(findings)
}

pub(super) fn imports(facts: &Facts<'_>) -> Findings {
    let (cluster, mut findings) = (query::cluster(facts.rows)?, Vec::new());
    for Import { row, job, .. } in import::all(facts.rows)? {
        let name = &row.name;
        findings.extend(job.error.map(|error| text::import_failing(name, &error)));
        if job.state == JobState::Active {
            let problems = job.last_copy.or(job.pass).map_or(0, |pass| pass.problems);
            findings.extend((problems > 0).then(|| text::import_incomplete(name, problems)));
            let is_restored = cluster
                .as_ref()
                .is_some_and(|it| import::is_restored(job.run.import, it.epoch));
            findings.push(text::import_active(name, job.paused, is_restored));
        }
    }
    Ok(findings)
}

/// Reports a rotation of the cluster secret that the operator has not finished.
pub(super) fn secret_rotation(facts: &Facts<'_>) -> Findings {
    let Some(status) = &facts.leader.rotation else {
        return Ok(Vec::new());
    };
    if status.row.next.is_some() {
        let waiting = service_names(status, |it| !it.usage.has_newest());
        return Ok(vec![
            waiting.map_or_else(text::secret_unneeded, text::secret_needed),
        ]);
    }
    let holders = |usage| service_names(status, |it| it.kind != ServiceKind::Vendor && it.usage == usage);
    let vendors = service_names(status, |it| {
        it.kind == ServiceKind::Vendor && it.online && it.usage == CaUsage::Both
    });
    let finding = (vendors.map(|names| text::retirement_unconfirmed(names, facts.noun)))
        .or_else(|| holders(CaUsage::RetiredInFile).map(text::retired_secret_in_file))
        .or_else(|| holders(CaUsage::Both).map(text::second_secret));
    Ok(Vec::from_iter(finding))
}
