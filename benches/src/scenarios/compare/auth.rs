//! Sets up etcd's authentication for `compare --auth`.

use anyhow::{Context, Result};
use holdfast_proto::etcd::authpb::Permission;
use holdfast_proto::etcd::authpb::permission::Type;
use holdfast_proto::etcd::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest, AuthenticateResponse,
};
use tokio::runtime::Builder;

use crate::load::Plan;
use crate::wire::{self, Method, framed, range_of};

const ROOT: &str = "root";
/// The name of the user and of its role.
const USER: &str = "bench";
const PASSWORD: &str = "bench";

/// Enables authentication, and gives the plan's clients the token of a user that may only access the plan's prefix.
pub(super) fn enable(plan: &mut Plan) -> Result<()> {
    let (key, range_end) = range_of(&plan.prefix);
    let grant = AuthRoleGrantPermissionRequest {
        name: USER.to_owned(),
        perm: Some(Permission {
            perm_type: Type::Readwrite.into(),
            key,
            range_end,
        }),
    };
    let role = AuthRoleAddRequest {
        name: USER.to_owned(),
    };
    let mut calls = vec![
        ("RoleAdd", framed(&role)),
        ("RoleGrantPermission", framed(&grant)),
    ];
    for name in [ROOT, USER] {
        let add = AuthUserAddRequest {
            name: name.to_owned(),
            password: PASSWORD.to_owned(),
            ..AuthUserAddRequest::default()
        };
        let grant = AuthUserGrantRoleRequest {
            user: name.to_owned(),
            role: name.to_owned(),
        };
        calls.extend([("UserAdd", framed(&add)), ("UserGrantRole", framed(&grant))]);
    }
    calls.push(("AuthEnable", framed(&AuthEnableRequest {})));
    let login = AuthenticateRequest {
        name: USER.to_owned(),
        password: PASSWORD.to_owned(),
    };
    let endpoint = plan.endpoints[0];
    let method = |call: &str| Method::new(endpoint, &format!("/etcdserverpb.Auth/{call}"));
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let response: AuthenticateResponse = runtime.block_on(async {
        let mut channel = wire::connect(endpoint).await?;
        for (call, request) in calls {
            let response = channel.call(&method(call)?, request).await;
            response.with_context(|| format!("calling {call}"))?;
        }
        channel.fetch(&method("Authenticate")?, &login).await
    })?;
    let token = &*response.token.leak();
    for endpoint in &mut plan.endpoints {
        endpoint.token = Some(token);
    }
    Ok(())
}
