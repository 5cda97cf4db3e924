/**
 * The harness for conformance tests of authentication. Each test starts without users, roles or keys, and may enable
 * authentication.
 */
import { RpcError, authpb } from '@flotilla/wire';
import { type Client, bytes } from './client.ts';
import { type RuleOptions, type Setting, conformance } from './rules.ts';

export const { READ, WRITE, READWRITE } = authpb.Permission.Type;

/** Outcomes that many tests expect, as text: `answered` for a successful call, and `code message` for a gRPC error. */
export const ok = 'answered';
export const noUser = '3 etcdserver: user name is empty';
export const denied = '7 etcdserver: permission denied';

/** Call options whose metadata carries an auth token. */
export interface As {
  readonly metadata: Readonly<Record<string, string>>;
}

export const withToken = (token: string): As => ({ metadata: { token } });

export type Permission = readonly [type: authpb.Permission.Type, key: string, rangeEnd?: string];

export interface AuthSetting extends Setting {
  /** Adds a user, and a role of the same name with the given permissions. The password equals the user name. */
  addUser(name: string, ...permissions: readonly Permission[]): Promise<void>;
  /** Creates the root user and enables authentication. Returns call options with root's token. */
  enable(): Promise<As>;
  /** Authenticates a user, and returns call options with its token. The password defaults to the user name. */
  login(name: string, password?: string): Promise<As>;
}

type Hold = (setting: AuthSetting) => Promise<void>;

export function authRules(state: (rule: (name: string, hold: Hold, options?: RuleOptions) => void) => void): void {
  conformance(
    'Auth',
    ({ rule }) => state((name, hold, options = {}) => rule(name, options, (setting) => holdOne(setting, hold))),
    { all: { 'bcrypt-cost': 4 } },
  );
}

async function holdOne(setting: Setting, hold: Hold): Promise<void> {
  try {
    await hold(authSetting(setting));
  } finally {
    await clean(setting.client);
  }
}

function authSetting(setting: Setting): AuthSetting {
  const { auth } = setting.client;
  return {
    ...setting,
    login: (name, password) => login(setting.client, name, password),
    async addUser(name, ...permissions) {
      await auth.UserAdd({ name, password: name });
      await auth.RoleAdd({ name });
      for (const [permType, key, rangeEnd = ''] of permissions) {
        await auth.RoleGrantPermission({ name, perm: { permType, key: bytes(key), range_end: bytes(rangeEnd) } });
      }
      await auth.UserGrantRole({ user: name, role: name });
    },
    async enable() {
      await auth.UserAdd({ name: 'root', password: 'root' });
      await auth.UserGrantRole({ user: 'root', role: 'root' });
      await auth.AuthEnable({});
      return login(setting.client, 'root');
    },
  };
}

async function login({ auth }: Client, name: string, password = name): Promise<As> {
  return withToken((await auth.Authenticate({ name, password })).token);
}

/** Disables authentication, and deletes all users, roles, leases and keys. */
async function clean(client: Client): Promise<void> {
  const { auth, kv, lease } = client;
  const rootToken = await login(client, 'root').catch((error: unknown) => {
    if (error instanceof RpcError) return undefined;
    throw error;
  });
  if (rootToken) await auth.AuthDisable({}, rootToken);
  for (const name of (await auth.UserList({})).users) await auth.UserDelete({ name });
  for (const role of (await auth.RoleList({})).roles) await auth.RoleDelete({ role });
  for (const { ID } of (await lease.LeaseLeases({})).leases) await lease.LeaseRevoke({ ID: ID ?? 0 });
  await kv.DeleteRange({ key: bytes('\0'), range_end: bytes('\0') });
}
