/** Builds the gRPC service handlers of a simulated member, with the same guards as a real member's client port. */
import {
  type Guards,
  type Member,
  type MemberEnvironment,
  authHandlers,
  clusterGuards,
  clusterHandlers,
  electionHandlers,
  guardHandlers,
  kvGuards,
  kvHandlers,
  leaseGuards,
  leaseHandlers,
  localClient,
  lockHandlers,
  maintenanceGuards,
  maintenanceHandlers,
  rejectedByLearners,
  watchHandlers,
} from '@flotilla/store-server';
import {
  type Handlers,
  type ServiceTable,
  authService,
  clusterService,
  electionService,
  kvService,
  leaseService,
  lockService,
  maintenanceService,
  watchService,
} from '@flotilla/wire';

/** The calls that clients can make on a running member. */
export interface Services {
  readonly kv: Required<ReturnType<typeof kvHandlers>>;
  readonly lease: Required<ReturnType<typeof leaseHandlers>>;
  readonly watch: Required<ReturnType<typeof watchHandlers>>;
  readonly maintenance: Required<ReturnType<typeof maintenanceHandlers>>;
  readonly auth: Required<ReturnType<typeof authHandlers>>;
  readonly lock: Required<ReturnType<typeof lockHandlers>>;
  readonly election: Required<ReturnType<typeof electionHandlers>>;
  readonly cluster: Required<ReturnType<typeof clusterHandlers>>;
}

export function createMemberServices(member: Member, environment: MemberEnvironment): Services {
  const mounted = <T extends ServiceTable>(
    table: T,
    handlers: Handlers<T>,
    guards: Guards = {},
  ): Required<Handlers<T>> =>
    rejectedByLearners(member, { table, handlers: guardHandlers(member, { table, handlers, guards }) }) as Required<
      Handlers<T>
    >;
  const clientOf = localClient(member, environment);
  return {
    kv: mounted(kvService, kvHandlers(member), kvGuards),
    lease: mounted(leaseService, leaseHandlers(member, environment), leaseGuards),
    watch: mounted(watchService, watchHandlers(member, environment.clock)),
    maintenance: mounted(maintenanceService, maintenanceHandlers(member), maintenanceGuards),
    auth: mounted(authService, authHandlers(member)),
    lock: mounted(lockService, lockHandlers(member, clientOf)),
    election: mounted(electionService, electionHandlers(member, clientOf)),
    cluster: mounted(clusterService, clusterHandlers(member, environment), clusterGuards),
  };
}
