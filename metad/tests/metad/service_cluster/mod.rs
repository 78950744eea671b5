//! Tests the service over the network, with sockets and certificates: which callers may use which routes,
//! which node responds, and what survives a leader change.

mod direct;
mod first_level;
mod harness;
mod join_key;
mod leaders;
mod older_services;
mod vendors;

use crate::fakes;
use harness::{Caller, Cluster, Gateway};
use http::HeaderMap;
use std::collections::BTreeSet;
use ullage_metad::http::routes_served;
use ullage_model::codec::{self, FORMAT_LEVEL};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::query::DeletionPermit;
use ullage_model::ids::{SessionId, VendorId};
use ullage_model::limits::COMMANDS_PER_BATCH;
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{
    EmptyMessage, EndSessionRequest, MetadError, QueryManyReply, QueryManyRequest, QueryReply,
    RenewSessionReply, RenewSessionRequest, ReportDamagedRequest, ResolveRequest, StatusReply,
    SubmitManyReply, SubmitManyRequest, SubmitReply, SubmitRequest,
};
use ullage_protocol::restore::PREVIEW_REASON;
use ullage_protocol::routes;
use ullage_transport::client::CallError;
use ullage_transport::identity::{Identity, Peer};

#[track_caller]
fn expect_rejection<T: std::fmt::Debug>(result: Result<T, CallError<MetadError>>) -> Rejection {
    match result {
        Err(CallError::Application(MetadError::Refused(rejection))) => rejection.rendered(),
        other => panic!("{other:?}"),
    }
}

fn renewal(session: SessionId) -> RenewSessionRequest {
    RenewSessionRequest {
        session,
        acknowledged_below: 0,
        observed_index: 0,
        vendors: Default::default(),
    }
}

fn bucket(session: SessionId, sequence: u64, name: &str) -> SubmitRequest {
    SubmitRequest {
        session,
        sequence,
        command: SessionCommand::CreateBucket {
            actor: fakes::ROOT,
            name: name.to_owned(),
            region: "here".to_owned(),
            access: ullage_model::namespace::rows::BucketAccess::default(),
            now: ullage_model::cluster_time::WallTime(1),
        },
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_accepts_calls_and_sees_writes_made_through_other_nodes() {
    let cluster = Cluster::start(3).await;
    let gateway = Gateway::new(1);
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let session = gateway.open(&cluster.addresses[follower]).await;
    assert!(
        cluster.metric(follower, "ullage_metad_calls_forwarded_total", "") >= 1.0,
        "a follower must forward the call"
    );
    for number in 0..30 {
        let through = &cluster.addresses[number % 3];
        let name = format!("bucket-{number}");
        let created: SubmitReply = gateway
            .caller
            .call(through, routes::SUBMIT, &bucket(session, number as u64, &name))
            .await
            .unwrap();
        assert!(matches!(created.reply, Reply::Bucket(_)), "{created:?}");
        for address in &cluster.addresses {
            let found: QueryReply = gateway
                .caller
                .call(address, routes::QUERY, &Query::Bucket(name.clone()))
                .await
                .unwrap();
            assert!(
                matches!(found.response, QueryResponse::Bucket(Some(_))),
                "{name} at {address}"
            );
        }
    }
    for (at, address) in cluster.addresses.iter().enumerate() {
        let renewed: RenewSessionReply = gateway
            .caller
            .call(address, routes::SESSION_RENEW, &renewal(session))
            .await
            .unwrap();
        assert_eq!(renewed.classes.len(), 1);
        let status: StatusReply = gateway
            .caller
            .call(address, routes::STATUS, &EmptyMessage)
            .await
            .unwrap();
        let node = cluster.nodes[at].as_ref().unwrap().metad().node();
        assert_eq!(status.node, node);
        assert_eq!(
            status.leader,
            Some(cluster.nodes[leader].as_ref().unwrap().metad().node())
        );
        assert!(cluster.metric(at, "ullage_metad_calls_total", "done") > 30.0);
        // Nodes also call each other, to publish their member rows.
        fakes::eventually("no call is in flight", async || {
            cluster.metric(at, "ullage_metad_calls_in_flight", "") == 0.0
        })
        .await;
    }
    cluster.stop().await;
}

/// Combines `requests` into one batch.
fn batch(requests: impl IntoIterator<Item = SubmitRequest>) -> SubmitManyRequest {
    let command = |request: SubmitRequest| {
        codec::encode(&Command::InSession {
            session: request.session,
            sequence: request.sequence,
            command: request.command,
        })
    };
    SubmitManyRequest {
        commands: requests.into_iter().map(command).collect(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_command_and_query_in_a_batch_gets_its_own_response() {
    let cluster = Cluster::start(3).await;
    let (owner, other) = (Gateway::new(1), Gateway::new(2));
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let leads = cluster.addresses[leader].clone();
    let session = owner.open(&leads).await;
    let foreign = other.open(&leads).await;
    let mut request = batch([
        bucket(session, 0, "one"),
        bucket(foreign, 0, "stolen"),
        bucket(session, 1, "two"),
        bucket(session, 2, "one"),
    ]);
    // Add a command that does not belong to a session, and bytes that are not a command at all.
    request.commands.push(codec::encode(&Command::CollectGarbage {
        permit: DeletionPermit::ALL,
    }));
    request.commands.push(bytes::Bytes::from_static(b"?"));
    for (through, expected_leader) in [(follower, Some(leads.clone())), (leader, None)] {
        let reply: SubmitManyReply = owner
            .caller
            .call(&cluster.addresses[through], routes::SUBMIT_MANY, &request)
            .await
            .unwrap();
        assert_eq!(
            reply.leader, expected_leader,
            "a node that forwards the batch must name the leader"
        );
        let replies: Vec<Option<Reply>> = reply
            .responses
            .iter()
            .map(|response| Some(codec::decode(&response.as_ref().ok()?.reply).unwrap()))
            .collect();
        // In the second iteration, these are the stored outcomes.
        assert!(matches!(replies[0], Some(Reply::Bucket(_))), "{replies:?}");
        assert!(matches!(replies[2], Some(Reply::Bucket(_))), "{replies:?}");
        assert!(
            matches!(replies[3], Some(Reply::Refused(Rejection::BucketExists { .. }))),
            "a rejection is a normal reply and affects only its own command: {replies:?}"
        );
        for at in [1, 4, 5] {
            assert!(
                matches!(&reply.responses[at], Err(MetadError::Refused(_))),
                "{:?}",
                reply.responses[at]
            );
        }
        let indexes: Vec<u64> = [0, 2, 3]
            .map(|at| reply.responses[at].as_ref().unwrap().index)
            .to_vec();
        assert!(
            indexes.windows(2).all(|pair| pair[0] < pair[1]),
            "the commands must be applied in order: {indexes:?}"
        );
    }
    let many = SubmitManyRequest {
        commands: vec![bytes::Bytes::new(); COMMANDS_PER_BATCH + 1],
    };
    expect_rejection(
        owner
            .caller
            .call::<_, SubmitManyReply>(&leads, routes::SUBMIT_MANY, &many)
            .await,
    );
    let queries = vec![
        Query::Bucket("one".to_owned()),
        Query::Space,
        Query::Bucket("stolen".to_owned()),
        Query::Bucket("two".to_owned()),
    ];
    for address in &cluster.addresses {
        let request = QueryManyRequest {
            queries: queries.clone(),
        };
        let reply: QueryManyReply = owner
            .caller
            .call(address, routes::QUERY_MANY, &request)
            .await
            .unwrap();
        assert!(
            matches!(reply.responses[0], Ok(QueryResponse::Bucket(Some(_)))),
            "{reply:?}"
        );
        assert!(
            matches!(reply.responses[1], Err(MetadError::Refused(_))),
            "{reply:?}"
        );
        assert!(
            matches!(reply.responses[2], Ok(QueryResponse::Bucket(None))),
            "{reply:?}"
        );
        assert!(
            matches!(reply.responses[3], Ok(QueryResponse::Bucket(Some(_)))),
            "{reply:?}"
        );
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_publishes_its_key_and_address_and_can_list_the_members() {
    let cluster = Cluster::start(3).await;
    let gateway = Gateway::new(1);
    let metad = |at: usize| cluster.nodes[at].as_ref().unwrap().metad();
    fakes::eventually("every node knows all keys", async || {
        (0..3).all(|at| metad(at).status().unwrap().issuers.len() == 3)
    })
    .await;
    for address in &cluster.addresses {
        let reply: MembersReply = gateway
            .caller
            .call(address, routes::MEMBERS, &MembersRequest::List)
            .await
            .unwrap();
        let addresses: BTreeSet<&str> = reply
            .members
            .iter()
            .map(|member| member.address.as_str())
            .collect();
        assert_eq!(addresses, cluster.addresses.iter().map(String::as_str).collect());
        assert_eq!(reply.members.iter().filter(|member| member.leads).count(), 1);
        assert!(
            reply
                .members
                .iter()
                .all(|member| member.voter && member.issuer.is_some())
        );
        assert!(
            reply.members.iter().all(|member| member.matched_index.is_some()),
            "the list must come from the leader, whichever node is queried"
        );
        assert!(!reply.joint);
    }
    // An invalid request from an operator is rejected and changes nothing.
    let remove_unknown = MembersRequest::Remove { node: 1 };
    let rejected = gateway
        .caller
        .call::<_, MembersReply>(&cluster.addresses[0], routes::MEMBERS, &remove_unknown)
        .await;
    expect_rejection(rejected);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preview_lists_its_members_but_rejects_every_change_of_them() {
    let mut cluster = Cluster::plan(2);
    cluster.is_preview = true;
    cluster.start_node(0).await;
    let metad = cluster.nodes[0].as_ref().unwrap().metad();
    metad.members(MembersRequest::List).await.unwrap();
    let add = MembersRequest::Add {
        address: cluster.addresses[1].clone(),
        replaces: None,
    };
    for change in [
        add,
        MembersRequest::Remove { node: 1 },
        MembersRequest::Transfer { to: None },
    ] {
        let error = metad.members(change).await.unwrap_err();
        assert_eq!(error, MetadError::Unavailable(PREVIEW_REASON.to_owned()));
    }
    cluster.kill_node(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_gateway_that_opened_a_session_can_use_it() {
    let cluster = Cluster::start(1).await;
    let address = &cluster.addresses[0];
    let (owner, thief) = (Gateway::new(1), Gateway::new(2));
    let session = owner.open(address).await;
    let caller = &thief.caller;
    let submit = bucket(session, 0, "stolen");
    let sequence = 0;
    expect_rejection(
        caller
            .call::<_, SubmitReply>(address, routes::SUBMIT, &submit)
            .await,
    );
    let renewal = renewal(session);
    let renew = caller.call::<_, RenewSessionReply>(address, routes::SESSION_RENEW, &renewal);
    expect_rejection(renew.await);
    let resolve = ResolveRequest { session, sequence };
    expect_rejection(
        caller
            .call::<_, SubmitReply>(address, routes::RESOLVE, &resolve)
            .await,
    );
    let end = EndSessionRequest { session };
    expect_rejection(
        caller
            .call::<_, EmptyMessage>(address, routes::SESSION_END, &end)
            .await,
    );
    let created: SubmitReply = owner.caller.call(address, routes::SUBMIT, &submit).await.unwrap();
    assert!(
        matches!(created.reply, Reply::Bucket(_)),
        "the sequence number must still be unused"
    );
    let _: EmptyMessage = owner
        .caller
        .call(address, routes::SESSION_END, &end)
        .await
        .unwrap();
    // A session that was never opened cannot report damage either.
    let report = ReportDamagedRequest {
        session: SessionId(u64::MAX),
        vendor: VendorId(1),
        copies: Vec::new(),
    };
    let reported = caller
        .call::<_, EmptyMessage>(address, routes::REPORT_DAMAGED, &report)
        .await;
    assert_eq!(expect_rejection(reported), Rejection::SessionGone);
    // An operator cannot submit the service's internal commands.
    let tick = Command::Tick {
        to: ullage_model::cluster_time::ClusterTime(u64::MAX),
    };
    expect_rejection(
        owner
            .caller
            .call::<_, Reply>(address, routes::OPERATE, &tick)
            .await,
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_cluster_moves_to_newest_format_level_and_records_it_in_marker_files() {
    let cluster = Cluster::start(3).await;
    for at in 0..3 {
        let marker = cluster.path(at).join("ullage-metad");
        fakes::eventually("the marker file records the format level", async || {
            let text = std::fs::read_to_string(&marker).unwrap();
            text.contains(&format!("\nformat {FORMAT_LEVEL}\n"))
        })
        .await;
    }
    // The member rows were first written at format level 1, which has no field for the software release.
    let gateway = Gateway::new(1);
    fakes::eventually("every node's release is reported", async || {
        let reply: MembersReply = gateway
            .caller
            .call(&cluster.addresses[0], routes::MEMBERS, &MembersRequest::List)
            .await
            .unwrap();
        reply
            .members
            .iter()
            .all(|member| member.release == env!("CARGO_PKG_VERSION"))
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_rejects_callers_that_it_does_not_list() {
    let cluster = Cluster::start(1).await;
    let address = &cluster.addresses[0];
    let peers = [
        Peer::Anonymous,
        Peer::Authenticated(Identity::Metad(99)),
        Peer::Authenticated(Identity::Gateway(1)),
        Peer::Authenticated(Identity::Vendor(VendorId(1))),
    ];
    for peer in peers {
        let caller = match peer {
            Peer::Anonymous => Caller::anonymous(),
            Peer::Authenticated(identity) => Caller::with_identity(identity),
        };
        for route in routes_served() {
            // Raft's streaming routes respond before they read the request.
            let streams = route.body_bytes == 0;
            if streams && peer.is_among(route.callers) {
                continue;
            }
            let status = match caller.call_malformed(address, route.path, HeaderMap::new()).await {
                CallError::Status { status, .. } => status,
                other => panic!("{} by {peer}: {other:?}", route.path),
            };
            let expected = match (peer.is_among(route.callers), peer) {
                (true, _) => 400,
                (false, Peer::Anonymous) => 401,
                (false, Peer::Authenticated(_)) => 403,
            };
            assert_eq!(status, expected, "{} called by {peer}", route.path);
        }
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_node_cannot_use_a_session_itself_or_publish_a_false_member_row() {
    let cluster = Cluster::start(1).await;
    let address = &cluster.addresses[0];
    let session = Gateway::new(1).open(address).await;
    let metad = Caller::with_identity(Identity::Metad(99));
    expect_rejection(
        metad
            .call::<_, RenewSessionReply>(address, routes::SESSION_RENEW, &renewal(session))
            .await,
    );
    // Only a member may publish a member row, and only its own.
    let row = |node| Command::SetMember {
        node,
        address: "elsewhere:9310".to_owned(),
        issuer: ullage_model::signature::PublicKey([1; 32]),
        format_level: 1,
    };
    let own = cluster.nodes[0].as_ref().unwrap().metad().node();
    for node in [99, own] {
        expect_rejection(
            metad
                .call::<_, EmptyMessage>(address, "/v1/member/publish", &row(node))
                .await,
        );
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn call_is_forwarded_once_and_only_metadata_nodes_may_name_the_original_caller() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.addresses[cluster.leader().await].clone();
    let follower = &cluster.addresses[cluster.follower().await];
    let session = Gateway::new(1).open(&leader).await;
    let (owner, renewal) = (Identity::Gateway(1), renewal(session));
    let metad = Caller::with_identity(Identity::Metad(99));
    let forwarded = metad.call_for::<_, RenewSessionReply>(&leader, routes::SESSION_RENEW, &renewal, owner);
    forwarded.await.unwrap();
    let forwarded = metad.call_for::<_, RenewSessionReply>(follower, routes::SESSION_RENEW, &renewal, owner);
    match forwarded.await {
        Err(CallError::Application(MetadError::NotLeader { leader: named })) => {
            assert_eq!(named.as_ref(), Some(&leader));
        }
        other => panic!("{other:?}"),
    }
    let thief = Caller::with_identity(Identity::Gateway(2));
    for address in [&leader, follower] {
        let forged = thief.call_for::<_, RenewSessionReply>(address, routes::SESSION_RENEW, &renewal, owner);
        expect_rejection(forged.await);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_and_metrics_need_no_authentication() {
    let cluster = Cluster::start(1).await;
    let admin = cluster.addresses[0].replace(":9310", ":9311");
    let get = async |path: &str| {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let mut stream = tokio::net::TcpStream::connect(&admin).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    };
    for path in ["/health/live", "/health/ready", "/metrics"] {
        let response = get(path).await;
        assert!(response.starts_with("HTTP/1.1 200 "), "{path}: {response}");
    }
    assert!(get("/metrics").await.contains("ullage_metad_vendors"));
    for path in ["/", "/v1/query", "/metrics/"] {
        let response = get(path).await;
        assert!(response.starts_with("HTTP/1.1 404 "), "{path}: {response}");
    }
    cluster.stop().await;
}
