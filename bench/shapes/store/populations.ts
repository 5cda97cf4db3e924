/** The shapes in which the number of leases, attached keys, connections, contenders, users or permissions grows. */
import { authService, authpb, kvService, leaseService, lockService } from '@flotilla/wire';
import type { Dice } from '../dice.ts';
import type { Shape } from '../target.ts';
import { Client, describeBytes, inParallel } from './client.ts';
import type { StoreSite } from './site.ts';
import { type Additions, emptyState, keyAt, memoryLimitMiB, putKeys } from './states.ts';

const ttlSeconds = 3600;

const alone = (added: Additions): Pick<Shape<StoreSite>, 'state' | 'spoilsState' | 'memoryLimitMiB'> => ({
  state: emptyState,
  spoilsState: true,
  memoryLimitMiB: (factor) => memoryLimitMiB(emptyState, factor, added),
});
const grant = (client: Client, count: number): Promise<void> =>
  inParallel(count, 200, (i) => client.count(leaseService.LeaseGrant, { ID: i + 1, TTL: ttlSeconds + (i % 97) }));

export function manyLeasesShape(dice: Dice): Shape<StoreSite> {
  const leases = 3000;
  const loads: Readonly<Record<string, (client: Client, count: number) => Promise<unknown>>> = {
    listed: (client) => client.count(leaseService.LeaseLeases, {}),
    revoked: (client, count) => inParallel(count, 200, (i) => client.count(leaseService.LeaseRevoke, { ID: i + 1 })),
    'asked for their time': (client, count) =>
      inParallel(count, 200, (i) => client.count(leaseService.LeaseTimeToLive, { ID: i + 1 })),
    async 'renewed on one stream'(client, count) {
      const call = client.open(leaseService.LeaseKeepAlive, () => undefined);
      for (let i = 0; i < count / 10; i++) call.send({ ID: i + 1 });
      call.stream.end();
      await call.ended;
    },
  };
  const [name, load] = dice.pick(Object.entries(loads));
  return {
    ...alone({ watchersAndLeases: leases }),
    description: `${leases} leases are ${name}`,
    async prepare({ client }, factor) {
      await grant(client, leases * factor);
      return () => load(client, leases * factor).then(() => 'OK');
    },
  };
}

export function attachedKeysShape(dice: Dice): Shape<StoreSite> {
  const keys = { count: 15_000, valueBytes: 50, versions: 1 };
  const revokes = dice.chance(0.5);
  return {
    ...alone({ keys }),
    description: `a lease with ${keys.count} keys is ${revokes ? 'revoked' : 'asked for them'}`,
    isOneLargeWrite: revokes,
    async prepare(site, factor) {
      const { client } = site;
      await grant(client, 1);
      await putKeys(site, { ...keys, count: keys.count * factor }, { lease: 1 });
      return async () =>
        describeBytes(
          await (revokes
            ? client.count(leaseService.LeaseRevoke, { ID: 1 })
            : client.count(leaseService.LeaseTimeToLive, { ID: 1, keys: true })),
        );
    },
  };
}

export function connectionsShape(dice: Dice): Shape<StoreSite> {
  const connections = 200;
  const method = dice.pick([kvService.Range, kvService.Put]);
  return {
    ...alone({ connections }),
    description: `${connections} connections each call ${method.path}`,
    prepare: ({ endpoint }, factor, scope) =>
      Promise.resolve(async () => {
        await inParallel(connections * factor, 100, (i) =>
          new Client(scope, endpoint).count(method, { key: keyAt(i) }),
        );
        return 'OK';
      }),
  };
}

export function contendersShape(): Shape<StoreSite> {
  const contenders = 40;
  return {
    ...alone({ watchersAndLeases: 2 * contenders }),
    description: `${contenders} contenders take a lock in turn`,
    async prepare({ client }, factor) {
      await grant(client, contenders * factor);
      return async () => {
        await inParallel(contenders * factor, Infinity, async (i) => {
          const { key } = await client.call(lockService.Lock, { name: Buffer.from('lock'), lease: i + 1 });
          await client.count(lockService.Unlock, { key });
        });
        return 'OK';
      };
    },
  };
}

export function usersShape(dice: Dice): Shape<StoreSite> {
  const grows = dice.pick(['users', 'permissions', 'keys on its lease']);
  const usual = grows === 'keys on its lease' ? 5000 : 200;
  const load = dice.pick(['reads', 'puts', 'changes of its role']);
  const password = 'only-for-this-benchmark';
  const logIn = async (client: Client, name: string): Promise<void> => {
    client.token = (await client.call(authService.Authenticate, { name, password })).token;
  };
  const permit = (client: Client, key: Buffer, range_end?: Buffer): Promise<unknown> =>
    client.count(authService.RoleGrantPermission, {
      name: 'role',
      perm: { permType: authpb.Permission.Type.READWRITE, key, range_end: range_end ?? null },
    });
  const addUser = async (client: Client, user: string, role: string, { hasPassword = true } = {}): Promise<void> => {
    await client.count(
      authService.UserAdd,
      hasPassword ? { name: user, password } : { name: user, options: { no_password: true } },
    );
    await client.count(authService.UserGrantRole, { user, role });
  };
  return {
    ...alone({ keys: { count: usual, valueBytes: 50, versions: 1 } }),
    description: `100 ${load} of a user, among ${usual} ${grows}`,
    async prepare(site, factor, scope) {
      const { client } = site;
      const count = usual * factor;
      for (const name of ['root', 'role']) await client.count(authService.RoleAdd, { name });
      await addUser(client, 'root', 'root');
      await addUser(client, 'user', 'role');
      await permit(client, keyAt(0), keyAt(1e7));
      await grant(client, 1);
      if (grows === 'users')
        await inParallel(count, 50, (i) => addUser(client, `user-${i}`, 'role', { hasPassword: false }));
      else if (grows === 'permissions') await inParallel(count, 50, (i) => permit(client, Buffer.from(`/other/${i}`)));
      else await putKeys(site, { count, valueBytes: 50, versions: 1 }, { lease: 1 });
      await client.count(authService.AuthEnable, {});
      site.logIn = (each) => logIn(each, 'root');
      const user = new Client(scope, site.endpoint);
      await logIn(user, 'user');
      await logIn(client, 'root');
      const calls = {
        reads: (i: number) => user.count(kvService.Range, { key: keyAt(i) }),
        puts: (i: number) => user.count(kvService.Put, { key: keyAt(i), lease: 1 }),
        'changes of its role': (i: number) => permit(client, Buffer.from(`/new/${i}`)),
      };
      return () => inParallel(100, load === 'changes of its role' ? 1 : 10, calls[load]).then(() => 'OK');
    },
  };
}
