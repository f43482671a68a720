//! Access control lists.

use crate::codec::ErrorCode;
use crate::codec::wire::messages;

messages! {
    /// `DescribeAclsRequest` and `DeleteAclsFilter`, which have the same fields.
    AclFilter {
        resource_type_filter: i8 = 1,
        resource_name_filter: Option<String>,
        pattern_type_filter: i8 [1..] = 3,
        principal_filter: Option<String>,
        host_filter: Option<String>,
        operation: i8 = 1,
        permission_type: i8 = 1,
    }
    DescribeAclsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        resources: Vec<DescribeAclsResource>,
    }
    DescribeAclsResource {
        resource_type: i8,
        resource_name: String,
        pattern_type: i8 [1..] = 3,
        acls: Vec<AclDescription>,
    }
    AclDescription { principal: String, host: String, operation: i8, permission_type: i8 }

    CreateAclsRequest { creations: Vec<AclCreation> }
    AclCreation {
        resource_type: i8,
        resource_name: String,
        resource_pattern_type: i8 [1..] = 3,
        principal: String,
        host: String,
        operation: i8,
        permission_type: i8,
    }
    CreateAclsResponse { throttle_time_ms: i32, results: Vec<AclCreationResult> }
    AclCreationResult { error_code: ErrorCode, error_message: Option<String> }

    DeleteAclsRequest { filters: Vec<AclFilter> }
    DeleteAclsResponse { throttle_time_ms: i32, filter_results: Vec<DeleteAclsFilterResult> }
    DeleteAclsFilterResult {
        error_code: ErrorCode,
        error_message: Option<String>,
        matching_acls: Vec<DeleteAclsMatchingAcl>,
    }
    DeleteAclsMatchingAcl {
        error_code: ErrorCode,
        error_message: Option<String>,
        resource_type: i8,
        resource_name: String,
        pattern_type: i8 [1..] = 3,
        principal: String,
        host: String,
        operation: i8,
        permission_type: i8,
    }
}
