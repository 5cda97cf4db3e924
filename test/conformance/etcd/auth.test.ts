/** Conformance tests for etcd's `Auth` service: users, roles and tokens. */
import { clampInteger, toId } from '@flotilla/wire';
import { READ, READWRITE, WRITE, authRules, denied, noUser, ok, withToken } from './support/auth-rules.ts';
import { bytes, text } from './support/client.ts';
import { refusal } from './support/rules.ts';

const badToken = '16 etcdserver: invalid auth token';
const notAllowed = '3 etcdserver: invalid auth management';
const wrong = '3 etcdserver: authentication failed, invalid user ID or password';
const everything = { key: bytes('\0'), range_end: bytes('\0') };

authRules((rule) => {
  rule(
    'Auth adds, lists, changes and deletes users, and rejects empty, duplicate and unknown user names',
    async ({ t, client: { auth } }) => {
      t.equal(await refusal(auth.UserAdd({ name: '', password: 'x' })), noUser);
      t.equal(await refusal(auth.UserAdd({ name: 'b', password: 'x' })), ok);
      t.equal(await refusal(auth.UserAdd({ name: 'a', password: '' })), ok, 'a password may be empty');
      t.equal(await refusal(auth.UserAdd({ name: 'n', options: { no_password: true } })), ok);
      t.equal(await refusal(auth.UserAdd({ name: 'b', password: 'y' })), '9 etcdserver: user name already exists');
      t.strictSame((await auth.UserList({})).users, ['a', 'b', 'n'], 'sorted');
      t.strictSame((await auth.UserGet({ name: 'a' })).roles, []);
      const unknown = '9 etcdserver: user name not found';
      t.equal(await refusal(auth.UserGet({ name: 'x' })), unknown);
      t.equal(await refusal(auth.UserDelete({ name: 'x' })), unknown);
      t.equal(await refusal(auth.UserChangePassword({ name: 'x', password: 'p' })), unknown);
      t.equal(await refusal(auth.UserGrantRole({ user: 'x', role: 'r' })), unknown);
      t.equal(await refusal(auth.UserRevokeRole({ name: 'x', role: 'r' })), unknown);
      t.equal(await refusal(auth.UserChangePassword({ name: 'n', password: 'p' })), ok);
      t.equal(await refusal(auth.UserDelete({ name: 'a' })), ok);
      t.strictSame((await auth.UserList({})).users, ['b', 'n']);
    },
  );

  rule(
    'Auth adds, lists, grants and deletes roles, and rejects empty, duplicate and unknown role names',
    async ({ t, client: { auth } }) => {
      await auth.UserAdd({ name: 'u', password: 'u' });
      t.equal(await refusal(auth.RoleAdd({ name: '' })), '3 etcdserver: role name is empty');
      t.equal(await refusal(auth.RoleAdd({ name: 'r' })), ok);
      t.equal(await refusal(auth.RoleAdd({ name: 'q' })), ok);
      t.equal(await refusal(auth.RoleAdd({ name: 'r' })), '9 etcdserver: role name already exists');
      t.strictSame((await auth.RoleList({})).roles, ['q', 'r']);
      const unknown = '9 etcdserver: role name not found';
      t.equal(await refusal(auth.RoleGet({ role: 'x' })), unknown);
      t.equal(await refusal(auth.RoleDelete({ role: 'x' })), unknown);
      t.equal(await refusal(auth.UserGrantRole({ user: 'u', role: 'x' })), unknown);
      t.equal(await refusal(auth.RoleGrantPermission({ name: 'x', perm: { key: bytes('a') } })), unknown);
      t.equal(await refusal(auth.RoleRevokePermission({ role: 'x', key: bytes('a') })), unknown);
      t.equal(
        await refusal(auth.RoleRevokePermission({ role: 'r', key: bytes('a') })),
        '9 etcdserver: permission is not granted to the role',
      );
      const notGranted = '9 etcdserver: role is not granted to the user';
      t.equal(await refusal(auth.UserRevokeRole({ name: 'u', role: 'r' })), notGranted);
      for (const role of ['r', 'q', 'r']) await auth.UserGrantRole({ user: 'u', role });
      t.strictSame((await auth.UserGet({ name: 'u' })).roles, ['q', 'r'], 'sorted; granting again changes nothing');
      await auth.RoleDelete({ role: 'q' });
      t.strictSame((await auth.UserGet({ name: 'u' })).roles, ['r'], 'a deleted role is taken from its users');
      await auth.UserRevokeRole({ name: 'u', role: 'r' });
      t.strictSame((await auth.UserGet({ name: 'u' })).roles, []);
    },
  );

  rule(
    'RoleGet lists permissions sorted by key, and a new permission for the same range replaces the old one',
    async ({ t, client }) => {
      const { auth } = client;
      const grant = (permType: number, key: string, end = '') =>
        auth.RoleGrantPermission({ name: 'r', perm: { permType, key: bytes(key), range_end: bytes(end) } });
      const permissions = async (): Promise<readonly string[]> =>
        (await auth.RoleGet({ role: 'r' })).perm.map((p) => `${p.permType} ${text(p.key)} ${text(p.range_end)}`);
      await auth.RoleAdd({ name: 'r' });
      await grant(READ, 'b');
      await grant(READWRITE, 'a', 'c');
      await grant(READ, 'c', '\0');
      await grant(WRITE, 'b');
      t.strictSame(await permissions(), ['2 a c', '1 b ', '0 c \0']);
      await grant(READ, 'a', 'd');
      await grant(WRITE, 'a', 'c');
      t.strictSame(await permissions(), ['1 a c', '0 a d', '1 b ', '0 c \0']);
      await grant(WRITE, 'a', 'd');
      t.strictSame(
        await permissions(),
        ['1 a c', '0 a d', '1 a d', '1 b ', '0 c \0'],
        'only the first one of a key is looked at',
      );
      await auth.RoleRevokePermission({ role: 'r', key: bytes('a'), range_end: bytes('d') });
      t.strictSame(await permissions(), ['1 a c', '1 b ', '0 c \0'], 'all of these keys are revoked');
    },
  );

  rule('UserGrantRole can grant the root role even if that role does not exist', async ({ t, client: { auth } }) => {
    await auth.UserAdd({ name: 'u', password: 'u' });
    t.equal(await refusal(auth.UserGrantRole({ user: 'u', role: 'root' })), ok);
    t.equal(await refusal(auth.RoleGet({ role: 'root' })), '9 etcdserver: role name not found');
  });

  rule(
    'RoleGet reports read and write permission on all keys for the root role',
    async ({ t, client: { auth } }) => {
      await auth.RoleAdd({ name: 'root' });
      const { perm } = await auth.RoleGet({ role: 'root' });
      t.strictSame(
        perm.map((p) => [p.permType, text(p.key), text(p.range_end)]),
        [[READWRITE, '', '\0']],
      );
    },
    { since: '3.5' },
  );

  rule(
    'while authentication is disabled, tokens are ignored, even invalid ones',
    async ({ t, client: { auth, kv }, enable }) => {
      t.equal(await refusal(kv.Put({ key: bytes('a') }, withToken('bad'))), ok);
      const asRoot = await enable();
      await auth.AuthDisable({}, asRoot);
      t.equal(await refusal(kv.Put({ key: bytes('a') }, asRoot)), ok);
    },
    { since: '3.5' },
  );

  rule(
    'RoleGrantPermission rejects a missing permission and an empty or inverted key range',
    async ({ t, client: { auth } }) => {
      await auth.RoleAdd({ name: 'r' });
      t.equal(await refusal(auth.RoleGrantPermission({ name: 'r' })), '3 etcdserver: permission not given');
      for (const [key, end] of [
        ['', ''],
        ['b', 'a'],
        ['b', 'b'],
      ] as const) {
        const perm = { key: bytes(key), range_end: bytes(end) };
        t.equal(await refusal(auth.RoleGrantPermission({ name: 'r', perm })), notAllowed);
      }
    },
    { since: '3.5' },
  );

  rule(
    'AuthEnable requires a root user with the root role, and AuthDisable invalidates all tokens',
    async ({ t, client, login }) => {
      const { auth, kv } = client;
      t.equal(await refusal(auth.AuthDisable({})), ok, 'it is off');
      t.equal(
        await refusal(auth.Authenticate({ name: 'u', password: 'u' })),
        '9 etcdserver: authentication is not enabled',
      );
      t.equal(await refusal(auth.AuthEnable({})), '9 etcdserver: root user does not exist');
      await auth.UserAdd({ name: 'root', password: 'root' });
      t.equal(await refusal(auth.AuthEnable({})), '9 etcdserver: root user does not have root role');
      await auth.UserGrantRole({ user: 'root', role: 'root' });
      t.equal(await refusal(auth.AuthEnable({})), ok);
      t.equal(await refusal(auth.AuthEnable({})), noUser);
      t.equal(await refusal(kv.Put({ key: bytes('a') })), noUser);
      const asRoot = await login('root');
      t.equal(await refusal(auth.AuthEnable({}, asRoot)), ok, 'again');
      t.equal(await refusal(auth.AuthDisable({}, asRoot)), ok);
      t.equal(await refusal(kv.Put({ key: bytes('a') })), ok);
      await auth.AuthEnable({});
      t.equal(await refusal(kv.Put({ key: bytes('a') }, asRoot)), badToken, 'turning it off made all tokens void');
    },
  );

  rule(
    'the root user and the root role cannot be deleted or revoked while authentication is enabled',
    async ({ t, client: { auth }, enable }) => {
      await auth.RoleAdd({ name: 'root' });
      const asRoot = await enable();
      t.equal(await refusal(auth.UserDelete({ name: 'root' }, asRoot)), notAllowed);
      t.equal(await refusal(auth.UserRevokeRole({ name: 'root', role: 'root' }, asRoot)), notAllowed);
      t.equal(await refusal(auth.RoleDelete({ role: 'root' }, asRoot)), notAllowed);
    },
  );

  rule(
    'Authenticate accepts only the current password, and rejects a user that was created with no_password',
    async ({ t, client: { auth }, enable }) => {
      await auth.UserAdd({ name: 'u', password: 'pässword' });
      await auth.UserAdd({ name: 'e', password: '' });
      await auth.UserAdd({ name: 'n', options: { no_password: true } });
      const asRoot = await enable();
      const login = (name: string, password: string) => refusal(auth.Authenticate({ name, password }));
      t.equal(await login('u', 'pässword'), ok);
      t.equal(await login('u', 'password'), wrong);
      t.equal(await login('u', ''), wrong);
      t.equal(await login('e', ''), ok);
      t.equal(await login('x', 'x'), wrong);
      t.equal(await login('', ''), wrong);
      await auth.UserChangePassword({ name: 'u', password: 'other' }, asRoot);
      t.equal(await login('u', 'pässword'), wrong);
      t.equal(await login('u', 'other'), ok);
      const noPassword = '2 auth: authentication failed, password was given for no password user';
      t.equal(await login('n', ''), noPassword);
    },
  );

  rule(
    'UserChangePassword accepts a hashed password but UserAdd ignores one, and changing to an empty password blocks login',
    async ({ t, client: { auth }, enable }) => {
      const hashedPassword = Buffer.from('$2b$04$cr5yAEOw8Y17YOXw5Hy5x.A.2ccs3yMugkTTzW3cI75Ldk1nslB5K').toString(
        'base64',
      );
      await auth.UserAdd({ name: 'u', password: 'own', hashedPassword });
      await auth.UserAdd({ name: 'e', password: 'e' });
      const asRoot = await enable();
      const login = (name: string, password: string) => refusal(auth.Authenticate({ name, password }));
      t.equal(await login('u', 'given'), wrong);
      t.equal(await login('u', 'own'), ok);
      await auth.UserChangePassword({ name: 'u', hashedPassword }, asRoot);
      t.equal(await login('u', 'given'), ok);
      t.equal(await login('u', 'own'), wrong);
      await auth.UserChangePassword({ name: 'e', password: '' }, asRoot);
      t.equal(await login('e', ''), wrong);
      t.equal(await login('e', 'e'), wrong);
    },
    { since: '3.5' },
  );

  // The error text comes from etcd's bcrypt library: `v3_server.go` hashes the password before it proposes the request,
  // and returns the library's error unchanged.
  rule(
    'UserAdd and UserChangePassword reject a password of more than 72 bytes',
    async ({ t, client: { auth } }) => {
      const tooLong = '2 bcrypt: password length exceeds 72 bytes';
      t.equal(await refusal(auth.UserAdd({ name: 'u', password: 'x'.repeat(72) })), ok);
      t.equal(await refusal(auth.UserAdd({ name: 'v', password: 'x'.repeat(73) })), tooLong);
      t.equal(await refusal(auth.UserChangePassword({ name: 'u', password: 'ä'.repeat(37) })), tooLong);
    },
    { since: '3.5' },
  );

  rule(
    'a simple auth token consists of 16 letters, a dot and a number, and malformed tokens are rejected',
    async (setting) => {
      const { t, client, enable } = setting;
      const { token } = (await enable()).metadata;
      t.match(token, /^[a-zA-Z]{16}\.\d+$/);
      for (const bad of ['', 'x', 'abc.1', `${token}.1`, 'abcdefghijklmnop.x']) {
        t.equal(await refusal(client.kv.Range(everything, withToken(bad))), badToken, bad);
        t.equal(await refusal(client.auth.UserList({}, withToken(bad))), badToken, bad);
        t.equal(await refusal(client.kv.Put({ key: bytes('a') }, withToken(bad))), badToken, bad);
      }
    },
  );

  rule(
    'every member immediately accepts a new auth token, under either gRPC metadata key, "token" or "authorization"',
    async ({ t, clients, enable, login }) => {
      await enable();
      for (const { kv } of clients) {
        const { metadata } = await login('root');
        t.equal(await refusal(kv.Put({ key: bytes('a') }, { metadata })), ok);
        const authorization = metadata['token'] ?? '';
        t.equal(await refusal(kv.Put({ key: bytes('a') }, { metadata: { authorization } })), ok);
        t.equal(await refusal(kv.Range({ key: bytes('a'), serializable: true }, { metadata })), ok);
      }
    },
  );

  rule(
    'an auth token is accepted with a Bearer prefix in the authorization metadata',
    async ({ t, client: { kv }, enable }) => {
      const { metadata } = await enable();
      const authorization = `Bearer ${metadata['token'] ?? ''}`;
      t.equal(await refusal(kv.Put({ key: bytes('a') }, { metadata: { authorization } })), ok);
    },
    { since: '3.7' },
  );

  rule(
    'auth tokens become invalid when their user is deleted or its password changes, but not when its roles change',
    async (setting) => {
      const { t, client, enable, addUser, login } = setting;
      const { auth, kv } = client;
      await addUser('u', [READWRITE, 'a']);
      const asRoot = await enable();
      const put = (as: { metadata: Readonly<Record<string, string>> }) => refusal(kv.Put({ key: bytes('a') }, as));
      const first = await login('u');
      t.equal(await put(first), ok);
      await auth.RoleAdd({ name: 'other' }, asRoot);
      await auth.UserGrantRole({ user: 'u', role: 'other' }, asRoot);
      await auth.UserRevokeRole({ name: 'u', role: 'other' }, asRoot);
      t.equal(await put(first), ok);
      await auth.UserChangePassword({ name: 'u', password: 'u' }, asRoot);
      t.equal(await put(first), badToken);
      const second = await login('u');
      t.equal(await put(second), ok);
      await auth.UserDelete({ name: 'u' }, asRoot);
      t.equal(await put(second), badToken);
      t.equal(await put(asRoot), ok);
    },
  );

  rule(
    'a non-root user can read only its own user and its own roles through the Auth service',
    async ({ t, client, enable, addUser, login }) => {
      const { auth } = client;
      await addUser('u', [READ, 'a']);
      await addUser('v');
      await enable();
      const asUser = await login('u');
      t.strictSame((await auth.UserGet({ name: 'u' }, asUser)).roles, ['u']);
      t.equal((await auth.RoleGet({ role: 'u' }, asUser)).perm.length, 1);
      t.equal(await refusal(auth.UserGet({ name: 'v' }, asUser)), denied);
      t.equal(await refusal(auth.UserGet({ name: 'x' }, asUser)), denied);
      t.equal(await refusal(auth.RoleGet({ role: 'v' }, asUser)), denied);
      t.equal(await refusal(auth.UserList({}, asUser)), denied);
      t.equal(await refusal(auth.RoleList({}, asUser)), denied);
      t.equal(await refusal(auth.UserGet({ name: 'u' })), noUser);
      t.equal(
        await refusal(auth.UserGet({ name: '' })),
        '9 etcdserver: user name not found',
        'nobody asks about nobody',
      );
      t.equal(await refusal(auth.RoleGet({ role: 'u' })), noUser);
    },
  );

  rule(
    'only root can change or list users and roles while authentication is enabled',
    async ({ t, client: { auth }, enable, addUser, login }) => {
      await addUser('u');
      await enable();
      const asUser = await login('u');
      for (const [as, refused] of [
        [{}, noUser],
        [asUser, denied],
      ] as const) {
        t.equal(await refusal(auth.AuthEnable({}, as)), refused);
        t.equal(await refusal(auth.AuthDisable({}, as)), refused);
        t.equal(await refusal(auth.UserAdd({ name: 'x', password: 'x' }, as)), refused);
        t.equal(await refusal(auth.UserDelete({ name: 'u' }, as)), refused);
        t.equal(await refusal(auth.UserChangePassword({ name: 'u', password: 'x' }, as)), refused);
        t.equal(await refusal(auth.UserGrantRole({ user: 'u', role: 'root' }, as)), refused);
        t.equal(await refusal(auth.UserRevokeRole({ name: 'u', role: 'u' }, as)), refused);
        t.equal(await refusal(auth.RoleAdd({ name: 'x' }, as)), refused);
        t.equal(await refusal(auth.RoleDelete({ role: 'u' }, as)), refused);
        t.equal(await refusal(auth.RoleGrantPermission({ name: 'u', perm: { key: bytes('a') } }, as)), refused);
        t.equal(await refusal(auth.RoleRevokePermission({ role: 'u', key: bytes('a') }, as)), refused);
        t.equal(await refusal(auth.UserList({}, as)), refused);
        t.equal(await refusal(auth.RoleList({}, as)), refused);
      }
      t.equal(await refusal(auth.Authenticate({ name: 'u', password: 'u' })), ok);
    },
  );

  rule(
    'AuthStatus is available to every caller, even without a token',
    async ({ t, client: { auth }, enable, addUser, login }) => {
      const before = await auth.AuthStatus({});
      t.equal(before.enabled, false);
      await addUser('u');
      await enable();
      const after = await auth.AuthStatus({});
      t.strictSame([after.enabled, clampInteger(after.authRevision) - clampInteger(before.authRevision)], [true, 5]);
      t.equal((await auth.AuthStatus({}, await login('u'))).enabled, true);
    },
    { since: '3.7' },
  );

  rule(
    'Auth responses carry a header with the current revision, Raft term and member id',
    async ({ t, client: { auth, kv }, enable }) => {
      const { header: put } = await kv.Put({ key: bytes('a') });
      const asRoot = await enable();
      const { header: list } = await auth.UserList({}, asRoot);
      const { header: added } = await auth.RoleAdd({ name: 'r' }, asRoot);
      const { header: login } = await auth.Authenticate({ name: 'root', password: 'root' });
      for (const header of [list, added, login]) {
        t.equal(clampInteger(header?.revision), clampInteger(put?.revision), 'users make no revision of the keys');
        t.ok(clampInteger(header?.raft_term) > 0);
        t.equal(toId(header?.member_id), toId(put?.member_id));
      }
    },
  );
});
