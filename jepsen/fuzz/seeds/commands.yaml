# Lists of Raft commands, in protobuf's JSON form.
- - &put {put: {key: YQ==, value: YQ==, prev_kv: true}}
  - txn:
      compare: [{key: YQ==, range_end: Yw==, target: 2, result: 1, mod_revision: 1}, {key: YQ==, target: 3, value: YQ==}]
      success: [{request_txn: {success: [{request_delete_range: &delete {key: Yg==, range_end: AA==, prev_kv: true}}]}}, {request_put: {key: YQ==, ignore_value: true}}]
      failure: [{request_range: {key: AA==, range_end: AA==, limit: 2, revision: 3, sort_order: 2, sort_target: 4, min_mod_revision: 1, keys_only: false}}]
  - {delete_range: *delete}
  - {compact: {revision: 6}}
- - {lease_grant: {ID: 1, TTL: 5}}
  - {put: {key: Yg==, lease: 1}}
  - {put: {key: Yg==, ignore_lease: true}}
  - {lease_checkpoints: {term: 1, checkpoints: [{ID: 1, remaining_TTL: 2}]}}
  - {lease_expiry: {id: 1, term: 1, generation: 1}}
  - {lease_revoke: {ID: 1}}
- [{alarm: {action: 1, memberID: 1, alarm: 1}}, *put, {alarm: {action: 2, memberID: 1, alarm: 1}}]
- - {auth_change: {add_user: {name: cm9vdA==, password: YQ==}}}
  - {auth_change: {add_role: {name: a}}}
  - {auth_change: {grant_permission: {name: a, perm: {permType: 2, key: YQ==, range_end: Yw==}}}}
  - {auth_change: {grant_role: {user: root, role: root}}}
  - {auth_change: {enable: {}}}
  - {user: root, auth_revision: 5, put: {key: YQ==}}
  - {user: root, auth_revision: 5, auth_change: {revoke_permission: {role: a, key: YQ==, range_end: Yw==}}}
  - {user: root, auth_revision: 6, auth_change: {delete_role: {role: a}}}
- - {member_change: {bootstrap: {members: [{ID: 1, peerURLs: ["http://a:1"]}]}}}
  - {member_change: {add: {member: {ID: 2, peerURLs: ["http://b:1"], isLearner: true}, max_learners: 1}}}
  - {member_change: {promote: {id: 2}}}
  - {member_change: {remove: {id: 1}}}
