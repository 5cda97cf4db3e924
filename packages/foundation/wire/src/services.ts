/**
 * Defines a service table, with the path and message types of every method, for each of etcd's and Flotilla's gRPC
 * services in proto/.
 */
import { etcdserverpb, flotilla, grpc, v3electionpb, v3lockpb } from '../gen/wire.js';
import { bidiMethod, serverStream, unaryMethod } from './rpc/service.ts';

/** The methods of etcd's `etcdserverpb.KV` gRPC service. */
export const kvService = {
  Range: unaryMethod('/etcdserverpb.KV/Range', etcdserverpb.RangeRequest, etcdserverpb.RangeResponse),
  RangeStream: serverStream(
    '/etcdserverpb.KV/RangeStream',
    etcdserverpb.RangeRequest,
    etcdserverpb.RangeStreamResponse,
  ),
  Put: unaryMethod('/etcdserverpb.KV/Put', etcdserverpb.PutRequest, etcdserverpb.PutResponse),
  DeleteRange: unaryMethod(
    '/etcdserverpb.KV/DeleteRange',
    etcdserverpb.DeleteRangeRequest,
    etcdserverpb.DeleteRangeResponse,
  ),
  Txn: unaryMethod('/etcdserverpb.KV/Txn', etcdserverpb.TxnRequest, etcdserverpb.TxnResponse),
  Compact: unaryMethod('/etcdserverpb.KV/Compact', etcdserverpb.CompactionRequest, etcdserverpb.CompactionResponse),
} as const;

/** The methods of etcd's `etcdserverpb.Watch` gRPC service. */
export const watchService = {
  Watch: bidiMethod('/etcdserverpb.Watch/Watch', etcdserverpb.WatchRequest, etcdserverpb.WatchResponse),
} as const;

/** The methods of etcd's `etcdserverpb.Lease` gRPC service. */
export const leaseService = {
  LeaseGrant: unaryMethod(
    '/etcdserverpb.Lease/LeaseGrant',
    etcdserverpb.LeaseGrantRequest,
    etcdserverpb.LeaseGrantResponse,
  ),
  LeaseRevoke: unaryMethod(
    '/etcdserverpb.Lease/LeaseRevoke',
    etcdserverpb.LeaseRevokeRequest,
    etcdserverpb.LeaseRevokeResponse,
  ),
  LeaseKeepAlive: bidiMethod(
    '/etcdserverpb.Lease/LeaseKeepAlive',
    etcdserverpb.LeaseKeepAliveRequest,
    etcdserverpb.LeaseKeepAliveResponse,
  ),
  LeaseTimeToLive: unaryMethod(
    '/etcdserverpb.Lease/LeaseTimeToLive',
    etcdserverpb.LeaseTimeToLiveRequest,
    etcdserverpb.LeaseTimeToLiveResponse,
  ),
  LeaseLeases: unaryMethod(
    '/etcdserverpb.Lease/LeaseLeases',
    etcdserverpb.LeaseLeasesRequest,
    etcdserverpb.LeaseLeasesResponse,
  ),
} as const;

/** The methods of etcd's `etcdserverpb.Cluster` gRPC service. */
export const clusterService = {
  MemberAdd: unaryMethod(
    '/etcdserverpb.Cluster/MemberAdd',
    etcdserverpb.MemberAddRequest,
    etcdserverpb.MemberAddResponse,
  ),
  MemberRemove: unaryMethod(
    '/etcdserverpb.Cluster/MemberRemove',
    etcdserverpb.MemberRemoveRequest,
    etcdserverpb.MemberRemoveResponse,
  ),
  MemberUpdate: unaryMethod(
    '/etcdserverpb.Cluster/MemberUpdate',
    etcdserverpb.MemberUpdateRequest,
    etcdserverpb.MemberUpdateResponse,
  ),
  MemberList: unaryMethod(
    '/etcdserverpb.Cluster/MemberList',
    etcdserverpb.MemberListRequest,
    etcdserverpb.MemberListResponse,
  ),
  MemberPromote: unaryMethod(
    '/etcdserverpb.Cluster/MemberPromote',
    etcdserverpb.MemberPromoteRequest,
    etcdserverpb.MemberPromoteResponse,
  ),
} as const;

/** The methods of etcd's `etcdserverpb.Maintenance` gRPC service. */
export const maintenanceService = {
  Alarm: unaryMethod('/etcdserverpb.Maintenance/Alarm', etcdserverpb.AlarmRequest, etcdserverpb.AlarmResponse),
  Status: unaryMethod('/etcdserverpb.Maintenance/Status', etcdserverpb.StatusRequest, etcdserverpb.StatusResponse),
  Defragment: unaryMethod(
    '/etcdserverpb.Maintenance/Defragment',
    etcdserverpb.DefragmentRequest,
    etcdserverpb.DefragmentResponse,
  ),
  Hash: unaryMethod('/etcdserverpb.Maintenance/Hash', etcdserverpb.HashRequest, etcdserverpb.HashResponse),
  HashKV: unaryMethod('/etcdserverpb.Maintenance/HashKV', etcdserverpb.HashKVRequest, etcdserverpb.HashKVResponse),
  Snapshot: serverStream(
    '/etcdserverpb.Maintenance/Snapshot',
    etcdserverpb.SnapshotRequest,
    etcdserverpb.SnapshotResponse,
  ),
  MoveLeader: unaryMethod(
    '/etcdserverpb.Maintenance/MoveLeader',
    etcdserverpb.MoveLeaderRequest,
    etcdserverpb.MoveLeaderResponse,
  ),
  Downgrade: unaryMethod(
    '/etcdserverpb.Maintenance/Downgrade',
    etcdserverpb.DowngradeRequest,
    etcdserverpb.DowngradeResponse,
  ),
} as const;

/** The methods of etcd's `etcdserverpb.Auth` gRPC service. */
export const authService = {
  AuthEnable: unaryMethod(
    '/etcdserverpb.Auth/AuthEnable',
    etcdserverpb.AuthEnableRequest,
    etcdserverpb.AuthEnableResponse,
  ),
  AuthDisable: unaryMethod(
    '/etcdserverpb.Auth/AuthDisable',
    etcdserverpb.AuthDisableRequest,
    etcdserverpb.AuthDisableResponse,
  ),
  AuthStatus: unaryMethod(
    '/etcdserverpb.Auth/AuthStatus',
    etcdserverpb.AuthStatusRequest,
    etcdserverpb.AuthStatusResponse,
  ),
  Authenticate: unaryMethod(
    '/etcdserverpb.Auth/Authenticate',
    etcdserverpb.AuthenticateRequest,
    etcdserverpb.AuthenticateResponse,
  ),
  UserAdd: unaryMethod('/etcdserverpb.Auth/UserAdd', etcdserverpb.AuthUserAddRequest, etcdserverpb.AuthUserAddResponse),
  UserGet: unaryMethod('/etcdserverpb.Auth/UserGet', etcdserverpb.AuthUserGetRequest, etcdserverpb.AuthUserGetResponse),
  UserList: unaryMethod(
    '/etcdserverpb.Auth/UserList',
    etcdserverpb.AuthUserListRequest,
    etcdserverpb.AuthUserListResponse,
  ),
  UserDelete: unaryMethod(
    '/etcdserverpb.Auth/UserDelete',
    etcdserverpb.AuthUserDeleteRequest,
    etcdserverpb.AuthUserDeleteResponse,
  ),
  UserChangePassword: unaryMethod(
    '/etcdserverpb.Auth/UserChangePassword',
    etcdserverpb.AuthUserChangePasswordRequest,
    etcdserverpb.AuthUserChangePasswordResponse,
  ),
  UserGrantRole: unaryMethod(
    '/etcdserverpb.Auth/UserGrantRole',
    etcdserverpb.AuthUserGrantRoleRequest,
    etcdserverpb.AuthUserGrantRoleResponse,
  ),
  UserRevokeRole: unaryMethod(
    '/etcdserverpb.Auth/UserRevokeRole',
    etcdserverpb.AuthUserRevokeRoleRequest,
    etcdserverpb.AuthUserRevokeRoleResponse,
  ),
  RoleAdd: unaryMethod('/etcdserverpb.Auth/RoleAdd', etcdserverpb.AuthRoleAddRequest, etcdserverpb.AuthRoleAddResponse),
  RoleGet: unaryMethod('/etcdserverpb.Auth/RoleGet', etcdserverpb.AuthRoleGetRequest, etcdserverpb.AuthRoleGetResponse),
  RoleList: unaryMethod(
    '/etcdserverpb.Auth/RoleList',
    etcdserverpb.AuthRoleListRequest,
    etcdserverpb.AuthRoleListResponse,
  ),
  RoleDelete: unaryMethod(
    '/etcdserverpb.Auth/RoleDelete',
    etcdserverpb.AuthRoleDeleteRequest,
    etcdserverpb.AuthRoleDeleteResponse,
  ),
  RoleGrantPermission: unaryMethod(
    '/etcdserverpb.Auth/RoleGrantPermission',
    etcdserverpb.AuthRoleGrantPermissionRequest,
    etcdserverpb.AuthRoleGrantPermissionResponse,
  ),
  RoleRevokePermission: unaryMethod(
    '/etcdserverpb.Auth/RoleRevokePermission',
    etcdserverpb.AuthRoleRevokePermissionRequest,
    etcdserverpb.AuthRoleRevokePermissionResponse,
  ),
} as const;

/** The methods of etcd's `v3lockpb.Lock` gRPC service. */
export const lockService = {
  Lock: unaryMethod('/v3lockpb.Lock/Lock', v3lockpb.LockRequest, v3lockpb.LockResponse),
  Unlock: unaryMethod('/v3lockpb.Lock/Unlock', v3lockpb.UnlockRequest, v3lockpb.UnlockResponse),
} as const;

/** The methods of etcd's `v3electionpb.Election` gRPC service. */
export const electionService = {
  Campaign: unaryMethod('/v3electionpb.Election/Campaign', v3electionpb.CampaignRequest, v3electionpb.CampaignResponse),
  Proclaim: unaryMethod('/v3electionpb.Election/Proclaim', v3electionpb.ProclaimRequest, v3electionpb.ProclaimResponse),
  Leader: unaryMethod('/v3electionpb.Election/Leader', v3electionpb.LeaderRequest, v3electionpb.LeaderResponse),
  Observe: serverStream('/v3electionpb.Election/Observe', v3electionpb.LeaderRequest, v3electionpb.LeaderResponse),
  Resign: unaryMethod('/v3electionpb.Election/Resign', v3electionpb.ResignRequest, v3electionpb.ResignResponse),
} as const;

/** The methods of the standard gRPC health checking service, `grpc.health.v1.Health`. */
export const healthService = {
  Check: unaryMethod(
    '/grpc.health.v1.Health/Check',
    grpc.health.v1.HealthCheckRequest,
    grpc.health.v1.HealthCheckResponse,
  ),
  Watch: serverStream(
    '/grpc.health.v1.Health/Watch',
    grpc.health.v1.HealthCheckRequest,
    grpc.health.v1.HealthCheckResponse,
  ),
} as const;

/** The methods of Flotilla's `flotilla.v1.Resources` gRPC service, which reads and writes API objects. */
export const resourcesService = {
  Get: unaryMethod('/flotilla.v1.Resources/Get', flotilla.v1.GetRequest, flotilla.v1.ObjectResponse),
  List: unaryMethod('/flotilla.v1.Resources/List', flotilla.v1.ListRequest, flotilla.v1.ListResponse),
  Watch: serverStream('/flotilla.v1.Resources/Watch', flotilla.v1.WatchRequest, flotilla.v1.WatchResponse),
  Create: unaryMethod('/flotilla.v1.Resources/Create', flotilla.v1.CreateRequest, flotilla.v1.ObjectResponse),
  CreateMany: unaryMethod(
    '/flotilla.v1.Resources/CreateMany',
    flotilla.v1.CreateManyRequest,
    flotilla.v1.WriteManyResponse,
  ),
  Update: unaryMethod('/flotilla.v1.Resources/Update', flotilla.v1.UpdateRequest, flotilla.v1.ObjectResponse),
  UpdateMany: unaryMethod(
    '/flotilla.v1.Resources/UpdateMany',
    flotilla.v1.UpdateManyRequest,
    flotilla.v1.WriteManyResponse,
  ),
  Patch: unaryMethod('/flotilla.v1.Resources/Patch', flotilla.v1.PatchRequest, flotilla.v1.ObjectResponse),
  PatchMany: unaryMethod(
    '/flotilla.v1.Resources/PatchMany',
    flotilla.v1.PatchManyRequest,
    flotilla.v1.WriteManyResponse,
  ),
  Delete: unaryMethod('/flotilla.v1.Resources/Delete', flotilla.v1.DeleteRequest, flotilla.v1.ObjectResponse),
  DeleteMany: unaryMethod(
    '/flotilla.v1.Resources/DeleteMany',
    flotilla.v1.DeleteManyRequest,
    flotilla.v1.WriteManyResponse,
  ),
  Discover: unaryMethod('/flotilla.v1.Resources/Discover', flotilla.v1.DiscoverRequest, flotilla.v1.DiscoverResponse),
  Identify: unaryMethod('/flotilla.v1.Resources/Identify', flotilla.v1.IdentifyRequest, flotilla.v1.IdentifyResponse),
} as const;

/** The methods of Flotilla's `flotilla.v1.Lease` gRPC service, which reuses etcd's lease messages. */
export const flotillaLeaseService = {
  LeaseGrant: unaryMethod(
    '/flotilla.v1.Lease/LeaseGrant',
    etcdserverpb.LeaseGrantRequest,
    etcdserverpb.LeaseGrantResponse,
  ),
  LeaseRevoke: unaryMethod(
    '/flotilla.v1.Lease/LeaseRevoke',
    etcdserverpb.LeaseRevokeRequest,
    etcdserverpb.LeaseRevokeResponse,
  ),
  LeaseKeepAlive: bidiMethod(
    '/flotilla.v1.Lease/LeaseKeepAlive',
    etcdserverpb.LeaseKeepAliveRequest,
    etcdserverpb.LeaseKeepAliveResponse,
  ),
  LeaseTimeToLive: unaryMethod(
    '/flotilla.v1.Lease/LeaseTimeToLive',
    etcdserverpb.LeaseTimeToLiveRequest,
    etcdserverpb.LeaseTimeToLiveResponse,
  ),
} as const;

/** The methods of Flotilla's `flotilla.v1.Election` gRPC service, which mostly reuses etcd's election messages. */
export const flotillaElectionService = {
  Campaign: unaryMethod('/flotilla.v1.Election/Campaign', v3electionpb.CampaignRequest, flotilla.v1.CampaignResponse),
  Proclaim: unaryMethod('/flotilla.v1.Election/Proclaim', v3electionpb.ProclaimRequest, v3electionpb.ProclaimResponse),
  Leader: unaryMethod('/flotilla.v1.Election/Leader', v3electionpb.LeaderRequest, v3electionpb.LeaderResponse),
  Observe: serverStream('/flotilla.v1.Election/Observe', v3electionpb.LeaderRequest, v3electionpb.LeaderResponse),
  Resign: unaryMethod('/flotilla.v1.Election/Resign', v3electionpb.ResignRequest, v3electionpb.ResignResponse),
} as const;
