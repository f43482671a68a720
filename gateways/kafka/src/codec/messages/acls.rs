//! Access control lists.

use crate::codec::ErrorCode;
use crate::codec::wire::messages;

messages! {
    AclFilter {
        kind: i8 = 1,
        name: Option<String>,
        pattern: i8 [1..] = 3,
        principal: Option<String>,
        host: Option<String>,
        operation: i8 = 1,
        permission: i8 = 1,
    }
    DescribeAclsResponse {
        throttle_ms: i32,
        error: ErrorCode,
        message: Option<String>,
        resources: Vec<ResourceAcls>,
    }
    ResourceAcls { kind: i8, name: String, pattern: i8 [1..] = 3, acls: Vec<AclEntry> }
    AclEntry { principal: String, host: String, operation: i8, permission: i8 }

    CreateAclsRequest { acls: Vec<Acl> }
    Acl {
        kind: i8,
        name: String,
        pattern: i8 [1..] = 3,
        principal: String,
        host: String,
        operation: i8,
        permission: i8,
    }
    CreateAclsResponse { throttle_ms: i32, results: Vec<CreatedAcl> }
    CreatedAcl { error: ErrorCode, message: Option<String> }

    DeleteAclsRequest { filters: Vec<AclFilter> }
    DeleteAclsResponse { throttle_ms: i32, results: Vec<DeletedAcls> }
    DeletedAcls { error: ErrorCode, message: Option<String>, acls: Vec<DeletedAcl> }
    DeletedAcl {
        error: ErrorCode,
        message: Option<String>,
        kind: i8,
        name: String,
        pattern: i8 [1..] = 3,
        principal: String,
        host: String,
        operation: i8,
        permission: i8,
    }
}
