//! A token or permission issued by one member is immediately valid on all others.

use std::process::Command;

use holdfast_proto::etcd::authpb::Permission;
use holdfast_proto::etcd::authpb::permission::Type;
use holdfast_proto::etcd::etcdserverpb::auth_client::AuthClient;
use holdfast_proto::etcd::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest, RangeRequest,
};
use holdfast_testkit::Cluster;
use holdfast_testkit::raw::Client;
use tonic::Request;

use crate::cluster::clients::Clients as _;

async fn add_user(client: &Client, name: &str) {
    let request = AuthUserAddRequest {
        name: name.to_owned(),
        password: "pw".to_owned(),
        ..AuthUserAddRequest::default()
    };
    let mut auth = AuthClient::new(client.channel());
    auth.user_add(client.request(request)).await.unwrap();
}

async fn grant_role(client: &Client, user: &str, role: &str) {
    let request = AuthUserGrantRoleRequest {
        user: user.to_owned(),
        role: role.to_owned(),
    };
    let mut auth = AuthClient::new(client.channel());
    auth.user_grant_role(client.request(request)).await.unwrap();
}

/// Grants a role read access to one key.
async fn grant_read(client: &Client, role: &str, key: &str) {
    let request = AuthRoleGrantPermissionRequest {
        name: role.to_owned(),
        perm: Some(Permission {
            perm_type: Type::Read as i32,
            key: key.to_owned().into(),
            ..Permission::default()
        }),
    };
    let mut auth = AuthClient::new(client.channel());
    let granted = auth.role_grant_permission(client.request(request)).await;
    granted.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_and_permissions_are_valid_on_every_member_immediately() {
    let mut cluster = Cluster::new(3).started();
    let mut clients = Vec::new();
    for index in 0..3 {
        clients.push(cluster.client(index).await);
    }
    for name in ["root", "ann"] {
        add_user(&clients[0], name).await;
    }
    let mut auth = AuthClient::new(clients[0].channel());
    let team = AuthRoleAddRequest {
        name: "team".to_owned(),
    };
    auth.role_add(team).await.unwrap();
    grant_role(&clients[0], "root", "root").await;
    grant_role(&clients[0], "ann", "team").await;
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();

    let mut status = Command::new(env!("CARGO_BIN_EXE_holdfast-tested"));
    status.args(["status", "--endpoints", &cluster.node(0).endpoint]);
    let output = String::from_utf8(status.output().unwrap().stdout).unwrap();
    assert!(output.contains("requires authentication"), "{output}");

    let root = clients[0].authenticate("root", "pw").await.unwrap();
    for round in 0..30 {
        let (from, to) = (&clients[round % 3], &clients[(round + 1) % 3]);
        let key = format!("key{round}");
        grant_read(&root, "team", &key).await;
        let login = AuthenticateRequest {
            name: "ann".to_owned(),
            password: "pw".to_owned(),
        };
        let response = AuthClient::new(from.channel()).authenticate(login).await;
        let token = response.unwrap().into_inner().token;
        // A serializable read has no read barrier of its own.
        for serializable in [true, false] {
            let mut get = Request::new(RangeRequest {
                key: key.clone().into(),
                serializable,
                ..RangeRequest::default()
            });
            get.metadata_mut().insert("token", token.parse().unwrap());
            to.kv().range(get).await.unwrap();
        }
    }
}
