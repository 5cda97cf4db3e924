/**
 * Tests how a command selects its cluster, and the commands that need only a cluster's state files: `list`,
 * `kubeconfig`, `endpoints`, `down` and `destroy`.
 */
import { failure, flotilla, output, rows, withStreams } from '../support/flotilla.ts';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { systemClock, shellWord } from '@flotilla/base';
import { lockCluster } from '@flotilla/local-cluster';
import t from 'tap';
import type { ProgramContext } from '../../dist/terminal/context.js';
import { createFastClock } from '../support/clock.ts';
import { addCluster, addMachine, markUp, recordProject, startProcess } from '../support/clusters.ts';
import { emptyHome, home, project, write } from '../support/home.ts';

const choice = await import('../../dist/cluster-choice/choose-cluster.js');
const { pathWord } = await import('../../dist/cluster-choice/hints.js');
const { createProgram } = await import('../../dist/program.js');
const { runDown } = await import('../../dist/local-cluster/down.js');

t.afterEach(emptyHome);

const here = { stateDir: '.flotilla', env: {} };
const plain = `${home}/plain`;

void t.test(
  'shellWord and pathWord quote the arguments of a suggested command so that a shell parses them correctly',
  async (t) => {
    t.strictSame(['a/b-c.d', 'k=v,x:y@z', 'a b', '=a', "it's", ''].map(shellWord), [
      'a/b-c.d',
      'k=v,x:y@z',
      "'a b'",
      "'=a'",
      "'it'\\''s'",
      "''",
    ]);
    t.strictSame(
      [pathWord(project), pathWord(`${project}/a b`, './'), pathWord(`${home}/x`, './')],
      ['.', "./'a b'", `${home}/x`],
    );
  },
);

void t.test(
  'chooseKubeconfig prefers --kubeconfig, then the flags that select a cluster, then $KUBECONFIG',
  async (t) => {
    const [a, b] = [markUp(addCluster('a')), markUp(addCluster('single', plain))];
    const [server, env] = [addMachine('server'), { KUBECONFIG: '/env' }];
    const cases = [
      [{}, a.kubeconfig],
      [{ env }, '/env'],
      [{ env, cluster: 'a' }, a.kubeconfig],
      [{ env, stateDir: plain }, b.kubeconfig],
      [
        {
          env,
          config: write('a.yaml', 'name: a\nstore: {members: [{name: b}]}\napiServers: [{name: s}]\nports: auto'),
        },
        a.kubeconfig,
      ],
      [{ env, stateDir: server.root }, server.kubeconfig],
      [{ env, cluster: 'a', kubeconfig: '/flag' }, '/flag'],
    ] as const;
    for (const [flags, expected] of cases) t.equal(choice.chooseKubeconfig({ ...here, ...flags }), expected);
    t.strictSame(
      [
        choice.chooseNode({ stateDir: server.root }),
        choice.chooseNode({ stateDir: server.root, cluster: 'a' }),
        choice.chooseNode(here),
      ],
      ['own', undefined, undefined],
    );
  },
);

void t.test(
  "if no cluster or several clusters are running, a command's error suggests how to start or select a cluster",
  async (t) => {
    t.equal(await failure('endpoints'), `no cluster is up in the project ${project}: \`flotilla up\` starts one`);
    t.equal(
      await failure('endpoints --state-dir st'),
      'no cluster is up in st: `flotilla up --state-dir st` starts one',
    );
    t.match(await failure(`endpoints --state-dir ${write('file')}`), /file can't be read: ENOTDIR/);
    write(addCluster('known').lastStart, { sequence: 1, config: 'single' });
    addCluster('old');
    const starts = {
      '--name known': '--name known',
      '--cluster new': '--name new',
      '--cluster old': '--config FILE',
      '--cluster local': '--config local',
      '--config single': '--config single',
    };
    for (const [flags, start] of Object.entries(starts))
      t.equal(
        await failure(`endpoints ${flags}`),
        `cluster ${flags.split(' ')[1]} is not up: \`flotilla up ${start}\` starts it`,
      );
    for (const name of ['a', 'b']) markUp(addCluster(name));
    t.equal(await failure('endpoints'), 'several clusters are up (a, b): choose one with --cluster NAME');
    t.equal(await failure('status a --name b'), 'name one cluster, not both a and b');
  },
);

void t.test(
  "an error about a missing cluster suggests other projects' clusters only if this project has no matching cluster",
  async (t) => {
    mkdirSync(`${home}/blog`);
    addCluster('blog', recordProject(`${home}/blog`));
    const orphan = addCluster('lost', recordProject(`${home}/gone`));
    const [blog, lost] = [
      `\n    --state-dir ${home}/blog/.flotilla --cluster blog`,
      `\n    --state-dir ${dirname(orphan.root)} --cluster lost`,
    ];
    const offer = '\nFor a cluster of another project, add:';
    t.ok([blog + lost, lost + blog].includes((await failure('endpoints')).split(offer)[1] ?? ''));
    t.equal(
      await failure('endpoints --name blog'),
      `cluster blog is not up in the project ${project}: \`flotilla up --name blog\` starts it${offer}${blog}`,
    );
    t.equal(await failure('destroy blog'), `there is no cluster blog in the project ${project}${offer}${blog}`);
    t.notMatch(await failure(`endpoints --state-dir ${plain}`), offer);
    addCluster('own');
    t.notMatch(await failure('endpoints'), offer);
  },
);

void t.test(
  'flagsToChoose adds --cluster or --state-dir to a suggested command only when it is needed to select the cluster',
  async (t) => {
    const flags = (more: object) => choice.flagsToChoose({ ...here, cluster: 'a', ...more });
    markUp(addCluster('a'));
    const neighbor = addCluster('b');
    const env = { KUBECONFIG: '/env' };
    t.strictSame([flags({}), flags({ env }), flags({ env, stateDir: 'st' })], ['', ' --cluster a', ' --state-dir st']);
    markUp(neighbor);
    t.equal(flags({}), ' --cluster a');
  },
);

void t.test(
  'a kubeconfig is traced back to its local cluster, even after it was merged into another file',
  async (t) => {
    const state = addCluster('a');
    const remote = (KUBECONFIG: string) => choice.remoteKubeconfig({ ...here, env: { KUBECONFIG } });
    t.strictSame(
      [
        remote('/far'),
        remote(state.kubeconfig),
        remote('.flotilla/old/kubeconfig'),
        remote(`${state.root}x/kubeconfig`),
        remote(''),
      ],
      ['/far', undefined, undefined, `${state.root}x/kubeconfig`, undefined],
    );
    markUp(state, { schedulerConfig: '/packing.yaml' });
    t.equal(remote('/far'), undefined);
    await output('kubeconfig --merge merged');
    const stranger = write('other', 'current-context: other');
    t.strictSame([state.kubeconfig, 'merged', stranger, 'absent', home].map(choice.findLocalSchedulerConfig), [
      '/packing.yaml',
      '/packing.yaml',
      undefined,
      undefined,
      undefined,
    ]);
    const server = markUp(addMachine('server'));
    t.strictSame(
      ['merged', server.kubeconfig, undefined].map(
        (kubeconfig) => choice.localClusterOfKubeconfig({ ...here, kubeconfig })?.cluster,
      ),
      ['a', undefined, undefined],
    );
    const running = (flags: object) => choice.runningClusters({ ...here, ...flags }).map(({ cluster }) => cluster);
    t.strictSame(
      [
        running({ kubeconfig: 'merged' }),
        running({ kubeconfig: server.kubeconfig }),
        running({ stateDir: server.root }),
      ],
      [['a'], ['server', 'a'], ['server']],
    );
  },
);

void t.test(
  'flotilla list shows the clusters of all projects, and how to destroy those whose project directory no longer exists',
  async (t) => {
    t.equal(await output('list'), 'No clusters. `flotilla up` creates one.\n');
    const processes = ['kubelet', 'kubelet', 'store'].map((component) => ({ component }));
    const [b, a] = [markUp(addCluster('b'), { processes }), markUp(addCluster('a'), { ready: false })];
    const base = dirname(b.root);
    const table = async (flags = '') => rows((await output(`list${flags}`)).replaceAll(/-[0-9a-f]{6} /g, '-HASH '));
    const own = [
      `a | starting | 0 | no | flotilla-shop-a-HASH | ${project} | ${base}`,
      `b | up | 2 | no | flotilla-shop-b-HASH | ${project} | ${base}`,
    ];
    const heading = 'NAME | STATUS | NODES | SERVICE | CONTEXT | PROJECT | STATE-DIR';
    t.strictSame(await table(), [heading, ...own]);
    t.hasStrict(JSON.parse(await output('list -o json')), [
      { name: 'a', service: false, orphaned: false, kubeconfig: a.kubeconfig },
      { nodes: 2 },
    ]);
    addCluster('c', plain);
    const lost = dirname(addCluster('z', recordProject(`${home}/gone`)).root);
    t.match(await table(` --state-dir ${plain}`), [
      heading,
      `z | down,orphaned | - | no | flotilla-gone-z-HASH | ${home}/gone | ${lost}`,
      `c | down | - | no | flotilla-plain-c-HASH | - | ${plain}`,
      ...own,
      /^$/,
      /^The project of an orphaned cluster is gone/,
      `    flotilla destroy z --state-dir ${lost}`,
    ]);
  },
);

void t.test('flotilla kubeconfig prints the kubeconfig or its path, even for a stopped cluster', async (t) => {
  const [state, server] = [addCluster('a'), addMachine('server')];
  t.equal(await output('kubeconfig'), readFileSync(state.kubeconfig, 'utf8'));
  const running = markUp(addCluster('b'));
  const paths = { '': running, ' --name a': state, [` --state-dir ${server.root}`]: server };
  for (const [flags, { kubeconfig }] of Object.entries(paths))
    t.equal(await output(`kubeconfig --path${flags}`), `${kubeconfig}\n`);
  t.equal(await failure('kubeconfig --keep-context'), '--keep-context needs --merge');
  t.equal(
    await failure(`kubeconfig --merge --state-dir ${server.root}`),
    `--merge is for local clusters: add ${server.kubeconfig} to $KUBECONFIG instead`,
  );
});

void t.test(
  "kubeconfig --merge writes to the user's own kubeconfig, and prints how to switch back to the previous context",
  async (t) => {
    const state = addCluster('a');
    const merge = async (flags: string, KUBECONFIG = '') =>
      (await output(`kubeconfig --merge${flags}`, { env: { KUBECONFIG } })).replace(/flotilla-shop-a-\w+/, 'NAME');
    const usual = `Context NAME is the current one in ${home}/.kube/config.\n`;
    t.equal(await merge(''), usual);
    t.equal(await merge('', state.kubeconfig), `${usual}kubectl reads that file after \`unset KUBECONFIG\`.\n`);
    write('mine', 'current-context: work\n');
    t.equal(await merge(' mine --keep-context', '/other'), 'Context NAME is now in mine.\n');
    t.equal(
      await merge('', `:${state.kubeconfig}:mine`),
      "Context NAME is the current one in mine.\nTo go back: kubectl config use-context 'work'\n",
    );
    for (const file of [state.kubeconfig, `${project}/.flotilla/old/kubeconfig`])
      t.equal(await failure(`kubeconfig --merge ${file}`), `${file} is part of a cluster's state: choose another file`);
  },
);

void t.test(
  'flotilla endpoints prints the addresses and certificate paths that a gRPC client needs for the API server and the store',
  async (t) => {
    const state = addCluster('a');
    const store = (directory: string) => ({
      server: 'https://127.0.0.1:6443',
      storeEndpoints: ['https://db:2379', 'http://b:1'],
      storeCredential: { authority: `${directory}/ca.crt`, certificate: '/c', key: '/k' },
    });
    markUp(state, store(state.storePki));
    const [proto, ...lines] = rows(await output('endpoints'));
    t.match(proto, /^export FLOTILLA_PROTO_DIR='\/.*proto/);
    const exports = {
      API_ENDPOINT: '127.0.0.1:6443',
      API_SERVER_NAME: 'localhost',
      API_CACERT: `${state.pki}/ca.crt`,
      API_CERT: `${state.pki}/admin.crt`,
      API_KEY: `${state.pki}/admin.key`,
      STORE_ENDPOINTS: 'db:2379,b:1',
      STORE_ENDPOINT: 'db:2379',
      STORE_SERVER_NAME: 'localhost',
      STORE_CACERT: `${state.storePki}/ca.crt`,
      STORE_CERT: '/c',
      STORE_KEY: '/k',
    };
    t.strictSame(
      lines,
      Object.entries(exports).map(([name, value]) => `export FLOTILLA_${name}='${value}'`),
    );
    markUp(state, { ...store(''), storeCredential: undefined });
    t.strictSame((JSON.parse(await output('endpoints -o json')) as { store: object }).store, {
      endpoint: 'db:2379',
      endpoints: ['db:2379', 'b:1'],
    });

    const server = addMachine('server');
    t.match(await failure(`endpoints --state-dir ${server.root}`), /^Flotilla is not running on this server/);
    t.match(
      await failure(`endpoints --state-dir ${addMachine('worker').root}`),
      /^a worker has no administrator's certificates/,
    );
    markUp(server, store('/datastore'));
    t.hasStrict(JSON.parse(await output(`endpoints -o json --state-dir ${server.root}`)), {
      api: { key: `${server.pki}/admin.key` },
      store: { serverName: 'db' },
    });
  },
);

void t.test("flotilla down sends SIGTERM to the cluster's supervisor, and waits until it has exited", async (t) => {
  const supervisor = startProcess(t);
  const ended = once(supervisor, 'exit');
  const state = markUp(addCluster('a'), { pid: supervisor.pid });
  markUp(addCluster('b'));
  t.equal(await output('down a'), 'cluster a is down\n');
  t.strictSame([await ended, existsSync(state.root)], [[null, 'SIGTERM'], true]);
  t.equal(await output('down a --service'), 'cluster a is down, and has no service\n');
  t.match(await failure(`down --state-dir ${addMachine('server').root}`), /^`down` is for local clusters/);
});

void t.test('flotilla down fails after ten seconds if the supervisor does not exit', async (t) => {
  const { pid, stdout } = startProcess(t, 'trap "" TERM; echo; exec sleep 600');
  await once(stdout as NodeJS.ReadableStream, 'data');
  mkdirSync(markUp(addCluster('a'), { pid }).node('silent'), { recursive: true });
  const clock = createFastClock();
  const message = `gave up after 10 s without progress: cluster a has not stopped; its supervisor is process ${pid}`;
  await t.rejects(runDown(here, { clock, report: () => undefined, kill: new AbortController().signal }), {
    code: 'STILL_UP',
    message,
  });
  t.ok(clock.monotonicMs() > 10_000 && clock.monotonicMs() < 11_000);
});

void t.test('flotilla destroy removes only the cluster that the user has named and confirmed', async (t) => {
  t.equal(await failure('destroy -y'), `there is no local cluster in the project ${project}`);
  const [a, b] = [markUp(addCluster('a'), { pid: startProcess(t).pid }), addCluster('b')];
  const what = `cluster a of the project ${project}, with all its objects and volumes (${a.root})`;
  t.equal(await failure('destroy -y'), 'there are several clusters (a, b): name the one to destroy');
  t.equal(await failure('destroy c -y'), `there is no cluster c in the project ${project}, only a, b`);
  t.equal(await failure('destroy a'), `this would remove ${what}: confirm with --yes`);
  t.equal(await failure('destroy a', { typed: 'n\n' }), `Remove ${what}?\n[y/N] flotilla: nothing was changed`);
  t.match(
    await failure(`destroy -y --state-dir ${addMachine('server').root}`),
    /server; `flotilla leave` takes this machine out of its cluster$/,
  );
  await output('kubeconfig --name a --merge merged');
  t.equal(await output('destroy a', { typed: 'y\n' }), 'cluster a is destroyed\n');
  t.strictSame(
    [existsSync(a.root), existsSync(b.root), readFileSync('merged', 'utf8').includes('flotilla-shop-a')],
    [false, true, false],
  );

  await output('kubeconfig --merge merged');
  write('merged', '{ not yaml');
  t.match(await flotilla('destroy --yes'), {
    code: 0,
    stderr: /^Warning: a kubeconfig or a service may still name this cluster: ./,
  });
  t.equal(existsSync(dirname(b.root)), false, "the project's record goes with its last cluster");
});

void t.test("flotilla destroy --yes does not destroy a parent directory's cluster unless it is named", async (t) => {
  const { root } = addCluster('a', recordProject(home));
  const { runDestroy } = await import('../../dist/local-cluster/destroy.js');
  const options = { stateDir: `${home}/.flotilla`, name: undefined, isPlaceNamed: false, yes: true };
  const refused = withStreams({ stderr: '' }, {}, () =>
    runDestroy(options, undefined as never, undefined as never).then(),
  );
  await t.rejects(refused, {
    code: 'NOT_CONFIRMED',
    message: /parent directory, so name it: flotilla destroy a --yes$/,
  });
  t.ok(existsSync(root));
  t.equal(await output(`destroy -y --state-dir ${options.stateDir}`), 'cluster a is destroyed\n');
});

void t.test(
  "flotilla destroy requires --state-dir for a cluster whose project directory is gone, even if the current directory has that project's ID",
  async (t) => {
    const base = dirname(addCluster('a', recordProject(`${home}/gone`)).root);
    write('.flotilla/project-id', base.slice(-16));
    t.equal(
      await failure('destroy -y'),
      `cluster a belongs to ${home}/gone, which is gone. If this project was renamed from that, \`flotilla up\` adopts the cluster. To destroy it as it is: flotilla destroy a --state-dir ${base}`,
    );
    rmSync('.flotilla', { recursive: true });
    t.equal(await output(`destroy a -y --state-dir ${base}`), 'cluster a is destroyed\n');
  },
);

void t.test(
  'a flotilla command waits for a concurrent `flotilla up` only if both commands use the same cluster',
  async (t) => {
    const state = addCluster('a');
    const remote = write('remote/config', 'current-context: far');
    const signal = new AbortController().signal;
    const lock = await lockCluster(state, 'up', { clock: systemClock, signal });
    t.teardown(lock.release);
    /**
     * Runs a command line, and returns true if the command starts to wait for `up`. The command is aborted as soon as it
     * waits.
     */
    const waitsFor = async (line: string, env: Record<string, string>): Promise<boolean> => {
      const waiting = new AbortController();
      const show = () => (waiting.abort(), () => undefined);
      const program = await createProgram({
        env,
        signal: waiting.signal,
        waits: { show },
      } as unknown as ProgramContext);
      for (const command of program.commands) command.action(() => undefined);
      await Promise.allSettled([program.parseAsync(line.split(' '), { from: 'user' })]);
      return waiting.signal.aborted;
    };
    const cases = [
      ['get po', {}, true],
      ['get po', { KUBECONFIG: remote }, false],
      ['get po', { KUBECONFIG: state.kubeconfig }, true],
      ['get po --cluster a', { KUBECONFIG: remote }, true],
      [`get po --kubeconfig ${remote}`, {}, false],
      ['destroy', { KUBECONFIG: remote }, true],
    ] as const;
    for (const [line, env, expected] of cases)
      t.equal(await waitsFor(line, env), expected, `${line} ${JSON.stringify(env)}`);
  },
);
