/** Tests what the files of a state directory say about its format and its contents. */
import { checkStateFormat, stateDirectoryAt } from '@flotilla/cluster';
import { createDirectory, describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { forgetApiServer } from '../../dist/state/api-servers.js';
import { readApiServers } from '@flotilla/api-client/daemon';
import { readMachineRecord } from '../../dist/state/machine-record.js';
import { hasMemberLostData, isLocalCluster } from '../../dist/state/state-directory.js';

t.test('if leave has kept the mounted store of a development build, the error says how to go on', (t) => {
  const state = stateDirectoryAt(t.testdir({ brain: {}, volumes: {} }));
  t.throws(() => checkStateFormat(state), { code: 'STATE_TOO_OLD', message: /unmount .*\/brain if/ });
  t.end();
});

t.test(
  'state of another format is refused with a remedy, but that of a development build can be torn down',
  async (t) => {
    for (const [files, failure, teardownFailure = failure] of [
      [{ format: '1\n', 'pki/store/': '' }, /^no failure/],
      [{ format: '2\n' }, /^STATE_TOO_NEW: .*format 2; this one reads format 1/],
      [{ format: '' }, /^STATE_BROKEN: .* write 1 into that file/],
      [
        { 'pki/store/': '' },
        /^STATE_TOO_OLD: .* before commit 3678cf01.*\n.*once with a build of commit 3678cf01. `up --name OTHER`/,
        /^no failure/,
      ],
      [{ 'machine.json': '{}' }, /^STATE_TOO_OLD: .*\n.*commit 3678cf01.*`flotilla leave`/, /a field is missing/],
    ] as const) {
      const state = stateDirectoryAt(createDirectory(t, files));
      t.match(await describeFailure(() => readMachineRecord(state)), failure);
      t.match(await describeFailure(() => readMachineRecord(state, { forTeardown: true })), teardownFailure);
    }
  },
);

t.test("a development build's directory is a local cluster only if it has keys, a store and logs", async (t) => {
  const isCluster = (names: string) =>
    isLocalCluster(
      stateDirectoryAt(createDirectory(t, Object.fromEntries(names.split(' ').map((name) => [name, ''])))),
    );
  t.strictSame(['pki/ brain/ logs/', 'pki/ logs/', 'brain/ logs/', 'pki/ brain/'].filter(isCluster), [
    'pki/ brain/ logs/',
  ]);
});

t.test('a store member has lost its data if it was founded and its witness file is gone', async (t) => {
  const state = stateDirectoryAt(
    createDirectory(t, { 'founded/a': '', 'store/a/witness': '', 'founded/b': '', 'store/b/': '' }),
  );
  t.strictSame(
    ['a', 'b', 'new'].filter((member) => hasMemberLostData(state, member)),
    ['b'],
  );
});

t.test('forgetApiServer keeps the other servers in their order', async (t) => {
  const file = `${createDirectory(t, { servers: '["c:1","b:1","a:1"]' })}/servers`;
  forgetApiServer(file, 'b:1');
  t.strictSame(readApiServers(file), ['c:1', 'a:1']);
});
