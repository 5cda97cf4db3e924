/**
 * Tests the commands for multi-machine clusters as far as they can run without changing this machine: the requests that
 * they build, the input that they reject, and the text that they print.
 */
import { type Options, failure, flotilla, output, rows, start, withStreams } from '../support/flotilla.ts';
import { copyFileSync } from 'node:fs';
import type { OperatingError } from '@flotilla/base';
import { stateDirectoryAt } from '@flotilla/cluster';
import t from 'tap';
import { serveApi } from '../support/api.ts';
import { addMachine } from '../support/clusters.ts';
import { emptyHome, home, write } from '../support/home.ts';

const { describeRecovery, describeRestore } = await import('../../dist/backup/backup.js');
const { describeOutcome, describeSchedule, formatBackups } = await import('../../dist/backup/repository-backups.js');
const { createConfirmation, createInitRequest, machineContext, nextSteps, withService } =
  await import('../../dist/machine/machine.js');
const { renderMachines } = await import('../../dist/status/machines.js');

t.afterEach(emptyHome);

const asRoot = { skip: (process.platform !== 'linux' || process.getuid?.() !== 0) && 'needs root on Linux' };
const nowhere = `--state-dir ${home}/nowhere`;

void t.test(
  'createInitRequest converts the flags of flotilla init into a setup request, and rejects incomplete datastore flags',
  async (t) => {
    const request = (flags: object): unknown =>
      JSON.parse(
        JSON.stringify(createInitRequest({ stateDir: '', containerRuntimeEndpoint: '/run/c.sock', ...flags })),
      );
    const same = { address: 'eth0', nodeName: 'a', podCidr: '10.1.0.0/16', serviceCidr: '10.2.0.0/16' };
    const cases = [
      [{}, {}],
      [
        { externalAddress: ['a', 'none', 'a'], virtualIp: 'b' },
        { externalAddresses: ['a'], virtualIp: 'b' },
      ],
      [
        { ...same, tlsSan: ['api'], runtime: 'sandbox' },
        { ...same, tlsSans: ['api'], runtime: { type: 'sandbox' } },
      ],
      [{ runtime: 'containerd' }, { runtime: { type: 'containerd', endpoint: 'unix:///run/c.sock' } }],
      [
        { runtime: 'containerd', containerRuntimeEndpoint: 'unix:///c' },
        { runtime: { type: 'containerd', endpoint: 'unix:///c' } },
      ],
      [
        { datastoreEndpoint: 'http://a,http://b' },
        { datastore: { type: 'external', endpoints: ['http://a', 'http://b'] } },
      ],
      [
        { datastoreEndpoint: 'https://a', datastoreCafile: 'ca', datastoreCertfile: 'c', datastoreKeyfile: 'k' },
        {
          datastore: {
            type: 'external',
            endpoints: ['https://a'],
            tls: { authority: 'ca', certificate: 'c', key: 'k' },
          },
        },
      ],
    ] as const;
    for (const [flags, expected] of cases) t.strictSame(request(flags), { type: 'init', ...expected });
    for (const flags of [{ datastoreCertfile: 'c' }, { datastoreKeyfile: 'k' }])
      t.throws(() => request(flags), { code: 'INVALID_OPTIONS', message: /need --datastore-cafile$/ });
    t.throws(() => request({ datastoreCafile: 'ca' }), {
      code: 'INVALID_OPTIONS',
      message: '--datastore-cafile needs --datastore-endpoint',
    });
  },
);

void t.test('flotilla join hides its token from the process list before it does anything else', async (t) => {
  t.match(await failure(`join not-a-join-string ${nowhere}`), /join string/);
  t.equal(process.title, 'flotilla join');
});

void t.test(
  "after init or join, nextSteps prints the machine's role and address, and the suggested next commands",
  async (t) => {
    const steps = (role: string, joinString: string | undefined, root: string, env = {}, settings = {}) =>
      nextSteps(
        { record: { role, nodeName: 'a', address: '10.0.0.1', settings }, joinString } as never,
        { state: stateDirectoryAt(root), env } as never,
      ).join('\n');
    t.equal(steps('worker', undefined, '/st'), '\nThis machine is worker a of the cluster, at 10.0.0.1.');
    t.match(
      steps('worker', undefined, '/st', {}, { virtualAddress: '10.0.0.100' }),
      /at the virtual address 10\.0\.0\.100\.$/,
    );
    t.match(
      steps('server', undefined, `${home}/shop/st`),
      /10\.0\.0\.1\.\n\n {4}flotilla status --state-dir st\n {4}kubectl --kubeconfig st\/kubeconfig get nodes$/,
    );
    t.match(
      steps('server', 'STRING', '/var/lib/flotilla', { SUDO_USER: 'me' }),
      /\n {4}sudo flotilla status\n {4}sudo kubectl --kubeconfig \/var\/lib\/flotilla\/kubeconfig get nodes\n\nTo add a worker .*\n\nflotilla join STRING\n\nThree servers .*\n\n {4}sudo flotilla token create --role server$/,
    );
  },
);

void t.test(
  'withService prints progress lines with the elapsed time, and then the lines that the command returns',
  async (t) => {
    for (const foreground of [true, false]) {
      let printed = '';
      const program = {
        screen: { write: (text: string) => (printed += text) },
        env: {},
        signal: new AbortController().signal,
      } as never;
      await withService({ stateDir: 'st', foreground }, program, async ({ report, state }) => {
        report('started');
        return [state.root, 'done'];
      });
      t.match(printed, new RegExp(`^ {1,2}\\d+\\.\\d\\d s {2}started\n${home}/shop/st\ndone\n$`));
      await t.rejects(
        withService({ stateDir: 'st', foreground }, program, () => Promise.reject(new Error('failed'))),
        { message: 'failed' },
      );
    }
  },
);

void t.test(
  'a machine command prints a repeated warning only once, but prints other repeated lines every time',
  async (t) => {
    const printed: string[] = [];
    const screen = { write: (text: string) => printed.push(text.replace(/^.*? s {2}/, '')) };
    const { report } = machineContext({ stateDir: 'st' }, { screen } as never);
    for (const line of ['warning: a', 'is back', 'warning: b', 'warning: a', 'is back']) report(line);
    t.equal(printed.join(''), 'warning: a\nis back\nwarning: b\nis back\n');
  },
);

void t.test("every machine command fails if --state-dir does not hold a machine's state", async (t) => {
  const lines = [
    'resume',
    'stop-pods',
    'leave',
    'recover',
    'backup',
    'backup out.age',
    'backup now',
    'backup list',
    'backup schedule',
    'backup schedule --off',
    'snapshot list',
    'snapshot save',
    'snapshot schedule',
    'volume restore data',
  ];
  for (const line of lines)
    t.match(
      await failure(`${line} ${nowhere}`),
      /not set up with `init` or `join`|for a cluster of `flotilla init`|needs root|needs Linux/,
      line,
    );
});

void t.test(
  'backup and restore reject repository flags that are incomplete or are combined with a backup file',
  async (t) => {
    for (const flag of ['password-file', 'env-file', 'ssh-key', 'ssh-known-hosts'])
      t.match(await failure(`backup list --${flag} x ${nowhere}`), /flags need --repository$/, flag);
    t.match(await failure(`backup schedule --repository /r ${nowhere}`), /^--repository needs --password-file/);
    t.equal(await failure(`restore ${nowhere}`), 'give a backup file, or --repository and --password-file');
    for (const flag of ['--repository r', '--backup b', '--old-machines-are-off'])
      t.match(
        await failure(`restore file ${flag} ${nowhere}`),
        'repository flags cannot be used when restoring from a backup file',
        flag,
      );
  },
);

void t.test(
  "snapshot list shows a server's snapshots, and snapshot schedule changes their schedule",
  asRoot,
  async (t) => {
    const [server, { kubeconfig, put }] = [addMachine('server'), await serveApi(t)];
    await put({ kind: 'ConfigMap', metadata: { namespace: 'kube-system', name: 'flotilla-snapshots' } });
    copyFileSync(kubeconfig, server.kubeconfig);
    const snapshot = (words: string) => output(`snapshot ${words} --state-dir ${server.root}`);
    t.equal(await snapshot('list'), 'No snapshots yet\n');
    const file = write(`${server.snapshots}/2026-01-02T03-04-05Z.db`, 'x'.repeat(1500));
    t.strictSame(rows(await snapshot('list')), ['TAKEN | SIZE | FILE', `2026-01-02T03:04:05Z | 1.5 kB | ${file}`]);
    t.equal(
      await snapshot('schedule --interval 2h --retention 3'),
      'Each server takes a snapshot every 2h, and keeps 3.\n',
    );
    t.equal(await snapshot('schedule --interval 0'), 'Scheduled snapshots are off.\n');
    t.match(await failure(`backup ${write('old.age')} --state-dir ${server.root}`), 'old.age exists');
    t.match(
      await failure(`backup --passphrase-file absent --state-dir ${server.root}`),
      "--passphrase-file can't be read",
    );
    t.match(await failure(`backup --state-dir ${server.root}`), 'a passphrase is needed');
  },
);

void t.test(
  'node remove removes a worker using only a kubeconfig, but refuses to remove the machine that it runs on',
  async (t) => {
    const { put } = await serveApi(t);
    await put({ kind: 'Node', metadata: { name: 'a' } }, { kind: 'Node', metadata: { name: 'b' } });
    t.equal(await output('node remove b --force'), 'node b is removed\n');
    t.equal(await output('get nodes -o name'), 'node/a\n');
    t.match(await failure(`node remove own --state-dir ${addMachine('server').root}`), 'own is this machine');
    t.match(await failure(`node delete own --kubeconfig ${home}/server/kubeconfig`), 'own is this machine');
  },
);

void t.test(
  'a command that would cut PersistentVolumeClaims off from their data always prints a warning, and needs --yes or an interactive confirmation',
  async (t) => {
    const confirm = async (flags: object, options: Options): Promise<string> => {
      const said = { stderr: '' };
      const ask = createConfirmation({ stateDir: '', ...flags }, 'go on');
      await withStreams(said, options, () => ask('warning')).catch(
        ({ code, message }: OperatingError) => (said.stderr += `${code}: ${message}`),
      );
      return said.stderr;
    };
    t.equal(await confirm({ yes: true }, {}), 'warning\n');
    t.equal(await confirm({}, { piped: 'y\n' }), 'warning\nNOT_CONFIRMED: this would go on: confirm with --yes');
    t.equal(await confirm({}, { typed: 'y\n' }), 'warning\nGo on?\n[y/N] ');
    t.equal(await confirm({}, { typed: '\n' }), 'warning\nGo on?\n[y/N] NOT_CONFIRMED: nothing was changed');
  },
);

void t.test(
  "restore and recover report which changes are lost, and what happens to the cluster's other machines",
  async (t) => {
    const lost = (which: string) => [
      /^$/,
      `All changes ${which} are lost, revocations included:`,
      /nodes that were removed.* valid again;$/,
      /nodes that joined.* join again\.$/,
    ];
    const others = [/^Workers keep their pods/, /^The other servers are refused/];
    t.match(describeRestore('2026-01-01'), [...lost('after 2026-01-01'), ...others, /^A backup has no images/]);
    t.match(describeRecovery({ revision: 7, keptIn: '/old' }, {}), [
      ...lost('that this server had not received (after revision 7)'),
      ...others,
      /volume list/,
      /^$/,
      'with this server alone. Its old data is in /old.',
    ]);
    t.match(describeRecovery({ revision: 7, keptIn: undefined }, { snapshot: 'f' }), [
      ...lost('after the snapshot (after revision 7)'),
      ...others,
      /volume list/,
      /^$/,
      /alone\.$/,
    ]);
    const outcome = (fields: object) =>
      describeOutcome({ outcome: { takenMs: 0, leftOut: [], failures: [], warnings: [], ...fields } } as never);
    const epoch = lost('after 1970-01-01T00:00:00Z');
    t.match(outcome({ areOldMachinesOff: true }), [
      ...epoch,
      /^The old machines are refused/,
      /^$/,
      /^The store, the keys, .* are restored\.$/,
    ]);
    t.match(outcome({ areOldMachinesOff: false, leftOut: ['b'], failures: ['a'] }), [
      ...epoch,
      ...others,
      /^Backups are paused/,
      /--old-machines-are-off/,
      /^$/,
      'Not restored:',
      '  - a',
      '  - b',
    ]);
    t.strictSame(describeOutcome({} as never), []);
  },
);

void t.test(
  "backup schedule prints the repository's URL without its password, and adds advice for a new repository",
  async (t) => {
    const describe = (location: string, fields: object, isNewAccess: boolean) =>
      describeSchedule({ access: { location }, interval: '24h', keep: 7, isPaused: false, ...fields } as never, {
        isNewAccess,
      }).split('\n');
    t.match(
      describe('rest:https://me:secret@host/', {}, false).join('\n'),
      /^The cluster is backed up to (?!.*secret)\S+ every 24h, and keeps the last 7\.$/,
    );
    t.strictSame(describe('/r', { interval: '0', isPaused: true }, false), [
      'The cluster is backed up to /r only by `flotilla backup now`, and keeps the last 7.',
      'Backups are paused since the restore. `flotilla backup schedule --interval 0` resumes them.',
    ]);
    const advice = [
      /takes a backup immediately/,
      /^$/,
      /^Store the password somewhere else/,
      /^No backup can be restored without the password/,
    ];
    t.match(describe('/r', {}, true).slice(1), [/^Only servers that have this directory/, ...advice]);
    t.match(describe('s3:host/bucket', {}, true).slice(1), advice);
  },
);

void t.test('backup list prints the backups as a table or as JSON', async (t) => {
  const common = { id: '0123456789abcdef', takenMs: 0, clusterId: 'c1', run: 3, sizeBytes: 2000 };
  const claim = (name: string) => ({ ...common, subject: { kind: 'claim', namespace: 'shop', name } });
  const changed = { outcome: 'changed', caveat: 'files-changed' };
  const backups = {
    backups: [
      { ...common, subject: { kind: 'cluster' }, isEmpty: false },
      { ...claim('data'), isEmpty: true },
      { ...claim('db'), ...changed },
      { ...claim('log'), ...changed, isAccepted: true },
    ],
    omissions: [{ ...claim('nfs'), outcome: 'excluded' }],
  } as never;
  t.equal(formatBackups({ backups: [], omissions: [], leftovers: [] }, {}), 'No backups yet');
  const [table = '', ...notes] = formatBackups(backups, {}).split('\n\n');
  t.strictSame(rows(table), [
    'ID | TAKEN | CLUSTER | SIZE | OUTCOME | CONTENT',
    '01234567 | 1970-01-01T00:00:00Z | c1 | 2.0 kB | - | the store and the keys',
    '01234567 | 1970-01-01T00:00:00Z | c1 | empty | - | claim shop/data',
    '01234567 | 1970-01-01T00:00:00Z | c1 | 2.0 kB | changed | claim shop/db',
    '01234567 | 1970-01-01T00:00:00Z | c1 | 2.0 kB | changed, accepted | claim shop/log',
    '- | 1970-01-01T00:00:00Z | c1 | - | excluded | claim shop/nfs',
  ]);
  t.match(notes, {
    length: 1,
    0: /^! backup 01234567 of claim shop\/db may be inconsistent.*backup accept db -n shop`$/,
  });
  t.strictSame((JSON.parse(formatBackups(backups, { output: 'json' })) as unknown[])[1], {
    id: common.id,
    time: '1970-01-01T00:00:00.000Z',
    cluster: 'c1',
    run: 3,
    kind: 'claim',
    namespace: 'shop',
    name: 'data',
    sizeBytes: 2000,
    isEmpty: true,
  });
});

void t.test(
  'flotilla status for a multi-machine cluster prints problems first, and says how many failures the store tolerates',
  async (t) => {
    const member = { name: 'a', address: '10.0.0.1', isLearner: false, state: 'leader', lag: 0 };
    const node = {
      name: 'a',
      address: '10.0.0.1',
      role: 'server',
      version: 'v1',
      isReady: true,
      certificatesExpireMs: 0,
      lastSnapshotMs: 1000,
    };
    const render = (fields: object) =>
      rows(renderMachines({ findings: [], members: [], elections: [], nodes: [], processes: [], ...fields } as never));
    t.strictSame(render({}), ['All is well.']);
    t.strictSame(
      render({
        findings: [
          { code: 'node-down', cause: 'b is\x07down', remedy: 'start\nit' },
          { code: 'not-checked', cause: 'more', remedy: 'wait' },
        ],
        members: [member, { ...member, name: 'b', isLearner: true, state: 'down' }],
        nodes: [node, { name: 'b', address: '10.0.0.2', role: 'worker', version: 'v1', isReady: false }],
        processes: [{ name: 'a', component: 'agent', state: 'waiting', restarts: 2 }],
        lastBackupMs: 2000,
      }),
      [
        '! b is down',
        '  To do: start it',
        '? more',
        '  To do: wait',
        '',
        'MEMBER | ADDRESS | ROLE | STATE | LAG',
        'a | 10.0.0.1 | voter | leader | 0',
        'b | 10.0.0.1 | learner | down | -',
        '',
        'NODE | ADDRESS | ROLE | STATE | VERSION | CERTIFICATES EXPIRE | LAST SNAPSHOT',
        'a | 10.0.0.1 | server | Ready | v1 | 1970-01-01 | 1970-01-01T00:00:01Z',
        'b | 10.0.0.2 | worker | NotReady | v1 | - | -',
        '',
        'PROCESS | STATE | PID | RESTARTS',
        'agent | waiting | 2',
        '',
        'With all servers up, the store has 1 voter and 1 learner, and tolerates no failure until there are three servers.',
        'Last backup: 1970-01-01T00:00:02Z',
      ],
    );
    t.match(render({ members: [member], nodes: [node] }).slice(-2), [
      /^The store has 1 voter,/,
      'Last backup: none; see `flotilla backup --help`',
    ]);
    for (const half of [{ members: [member] }, { nodes: [node] }]) t.notMatch(render(half).join(), 'Last backup');
    await serveApi(t);
    t.match(
      await flotilla('status'),
      { code: 1, stdout: /^\? did not check the leaders: / },
      'the cluster of $KUBECONFIG',
    );
    t.match(
      (await flotilla(`status --state-dir ${addMachine('worker').root}`)).stdout,
      /^! Flotilla does not run on this machine/,
    );
  },
);

void t.test(
  'a command that fails after Ctrl-C exits with 130, unless it is meant to run until it is stopped',
  async (t) => {
    const codeOf = async (line: string) => (await start(`${line} ${nowhere}`).pressCtrlC()).code;
    for (const line of [
      'backup now',
      'backup out.age',
      'snapshot save',
      'token create',
      'recover',
      'logs a',
      'up --service --config absent',
    ])
      t.equal(await codeOf(line), 130, line);
    for (const line of ['resume', 'recover --foreground', 'logs -f a', 'up --config absent'])
      t.equal(await codeOf(line), 0, line);
  },
);
