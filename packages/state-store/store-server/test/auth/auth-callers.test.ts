/** Tests how a call's user is identified, and which access level each gRPC method requires. */
import t from 'tap';
import {
  Authentication,
  clusterGuards,
  guardHandlers,
  kvGuards,
  leaseGuards,
  maintenanceGuards,
} from '@flotilla/store-server';
import { createStore } from '@flotilla/mvcc';
import { addUsers, authStore } from '@flotilla/mvcc/test/support/auth-harness';
import {
  type CallContext,
  type Handlers,
  type ServiceTable,
  clusterService,
  kvService,
  leaseService,
  maintenanceService,
} from '@flotilla/wire';
import { rejection } from '../support/credentials.ts';

interface Call {
  readonly commonName?: string;
  readonly metadata?: Readonly<Record<string, string>>;
}

function contextOf({ commonName, metadata = {} }: Call): CallContext {
  return {
    signal: new AbortController().signal,
    metadata: (key) => metadata[key],
    requestBytes: new Uint8Array(0),
    peer: 'a test',
    clientCertificate: commonName === undefined ? undefined : { commonName, organizations: [], validUntilMs: Infinity },
  };
}

/**
 * Returns an Authentication over a store with the users root and alice. In this fake, a user's token is the user's
 * name.
 */
function createAuthentication(options: { readonly clientCertAuth: boolean; readonly enabled?: boolean }) {
  const auth = authStore(createStore());
  addUsers(auth, 'alice');
  if (options.enabled !== false) auth.enable();
  const authentication = new Authentication({
    machine: auth,
    tokens: {
      callerOf: (name) => Promise.resolve(auth.store.auth.user(name) ? auth.as(name) : undefined),
      issue: () => Promise.reject(new Error('nobody logs in')),
    },
    passwords: {
      hash: () => Promise.reject(new Error('no')),
      fits: () => Promise.resolve(false),
      close: () => Promise.resolve(),
    },
    clientCertAuth: options.clientCertAuth,
  });
  return { authentication, auth };
}

t.test(
  "Authentication identifies a caller by its token if it has one, and otherwise by its certificate's common name",
  async (t) => {
    const { authentication, auth } = createAuthentication({ clientCertAuth: true });
    const find = (call: Call) => authentication.callerOf(contextOf(call));
    t.same(await find({ metadata: { token: 'alice' }, commonName: 'root' }), auth.as('alice'));
    t.same(await find({ metadata: { authorization: 'alice' } }), auth.as('alice'));
    t.same(await find({ metadata: { authorization: 'Bearer alice' } }), auth.as('alice'));
    t.same(await find({ commonName: 'alice' }), auth.as('alice'));
    t.same(await find({ commonName: 'stranger' }), auth.as('stranger'), 'a name that nobody has is a name');
    t.equal(await find({ commonName: 'root', metadata: { 'grpcgateway-accept': '*/*' } }), undefined);
    t.equal(await find({}), undefined);
    await t.rejects(Promise.resolve(find({ metadata: { token: 'x' } })), { message: 'etcdserver: invalid auth token' });
    await t.rejects(Promise.resolve(find({ metadata: { token: 'x' }, commonName: 'root' })), {
      message: 'etcdserver: invalid auth token',
    });
  },
);

t.test('Authentication ignores a client certificate unless client-cert-auth is enabled', async (t) => {
  const { authentication } = createAuthentication({ clientCertAuth: false });
  t.equal(await authentication.callerOf(contextOf({ commonName: 'root' })), undefined);
});

t.test(
  'Authentication.callerOf returns undefined without checking credentials while authentication is disabled',
  (t) => {
    const { authentication } = createAuthentication({ clientCertAuth: true, enabled: false });
    t.equal(authentication.callerOf(contextOf({ metadata: { token: 'x' }, commonName: 'root' })), undefined);
    t.end();
  },
);

/** Returns a no-op handler for every method of a service. */
function idle<T extends ServiceTable>(table: T): Handlers<T> {
  const handlers = Object.entries(table).map(([name, { kind }]) => [
    name,
    kind === 'unary' ? () => Promise.resolve({}) : async function* () {},
  ]);
  return Object.fromEntries(handlers) as Handlers<T>;
}

t.test(
  'guardHandlers requires the expected access (none, any user, or root) for each Cluster, Maintenance, KV and Lease method',
  async (t) => {
    const services = {
      Cluster: [clusterService, clusterGuards],
      Maintenance: [maintenanceService, maintenanceGuards],
      KV: [kvService, kvGuards],
      Lease: [leaseService, leaseGuards],
    } as const;
    const seen: Record<string, string> = {};
    for (const [service, [table, guards]] of Object.entries(services)) {
      for (const enabled of [true, false]) {
        const { authentication } = createAuthentication({ clientCertAuth: false, enabled });
        const handlers = guardHandlers({ authentication }, { table, handlers: idle(table as ServiceTable), guards });
        for (const [name, handler] of Object.entries(handlers)) {
          const run = handler as (request: unknown, context: CallContext) => Promise<unknown> | AsyncIterable<unknown>;
          const call = (metadata: Record<string, string>) => rejection(run({ action: 0 }, contextOf({ metadata })));
          const answers = [await call({}), await call({ token: 'alice' }), await call({ token: 'root' })];
          if (!enabled) t.strictSame(answers, ['ok', 'ok', 'ok'], name);
          else
            seen[`${service} ${name}`] = answers.map((answer) => (answer === 'ok' ? 'ok' : answer.slice(0, 1))).join();
        }
      }
    }
    const [open, users, root] = ['ok,ok,ok', '3,ok,ok', '3,7,ok'];
    t.strictSame(seen, {
      'Cluster MemberAdd': root,
      'Cluster MemberRemove': root,
      'Cluster MemberUpdate': root,
      'Cluster MemberList': users,
      'Cluster MemberPromote': root,
      'Maintenance Alarm': users,
      'Maintenance Status': users,
      'Maintenance Defragment': root,
      'Maintenance Hash': root,
      'Maintenance HashKV': root,
      'Maintenance Snapshot': root,
      'Maintenance MoveLeader': root,
      'Maintenance Downgrade': root,
      'KV Range': open,
      'KV RangeStream': open,
      'KV Put': open,
      'KV DeleteRange': open,
      'KV Txn': open,
      'KV Compact': root,
      'Lease LeaseGrant': users,
      'Lease LeaseRevoke': users,
      'Lease LeaseKeepAlive': open,
      'Lease LeaseTimeToLive': users,
      'Lease LeaseLeases': users,
    });
  },
);
