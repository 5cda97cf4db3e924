/**
 * Tests the `flotilla` command end to end, as a user runs it, with real processes, real sockets and a temporary
 * directory.
 */
import { type ChildProcess, execFile, execSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { errorMessageOf } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { processIdentity } from '@flotilla/cluster';
import t from 'tap';
import { parse, stringify } from 'yaml';

// The timeout for each command and wait, in milliseconds. It is generous because real clusters are slow on a busy
// machine, so reaching it means that something hangs.
const neverMs = 180_000;

const command = fileURLToPath(new URL('../bin/flotilla.js', import.meta.url));

interface Result {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

interface Place {
  readonly directory: string;
  readonly env: NodeJS.ProcessEnv;
  /** Resolves a path inside the state directory of the cluster named `test`. */
  state(path: string): string;
  run(...args: string[]): Promise<Result>;
  /** Writes a file into the test's project directory. */
  write(name: string, content: string): void;
  running(): {
    pid: number;
    server: string;
    storeEndpoints: readonly string[];
    processes: { name: string; pid: number; restarts: number; state: string }[];
  };
}

interface Tap {
  teardown(end: () => void): void;
}

function freshPlace(t: Tap): Place {
  // The directory's name contains a comma, to check that no component treats a comma in a path as a list separator.
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-up,-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const env = { ...process.env, KUBECONFIG: '', XDG_STATE_HOME: directory };
  const state = (path: string): string => {
    const id = readText(join(directory, '.flotilla/project-id')).trim();
    return join(directory, 'flotilla/projects', id, 'test', path);
  };
  return {
    directory,
    env,
    state,
    run: (...args) =>
      new Promise((resolve) => {
        const options = { cwd: directory, env, timeout: neverMs };
        execFile(process.execPath, [command, ...args], options, (error, stdout, stderr) => {
          resolve({ code: typeof error?.code === 'number' ? error.code : error ? -1 : 0, stdout, stderr });
        });
      }),
    write: (name, content) => writeFileSync(join(directory, name), content),
    running: () => JSON.parse(readFileSync(state('running.json'), 'utf8')) as ReturnType<Place['running']>,
  };
}

/** Returns the config of a small cluster with one store member, two API servers and one node. */
function config(processes: 'one' | 'separate', extra = ''): string {
  return `
name: test
processes: ${processes}
ports: auto
store: { members: [{ name: store-1 }] }
apiServers: [{ name: apiserver-1 }, { name: apiserver-2 }]
kubelets: [{ name: node-1 }]
${extra}`;
}

/** A pod that every node refuses to start, because no runtime supports `supplementalGroupsPolicy: Strict`. */
const refusedPod = `
apiVersion: v1
kind: Pod
metadata: { name: refused }
spec:
  securityContext: { seccompProfile: { type: Localhost, localhostProfile: own.json } }
  containers: [{ name: a, image: none }]
`;

const manifest = `
apiVersion: v1
kind: Pod
metadata: { name: hello, labels: { app: hello } }
spec:
  restartPolicy: Never
  containers:
    - { name: hello, image: none, command: [node, -e, "console.log('hello from the pod')"] }
`;

/**
 * Returns the manifest of a pod that ignores SIGTERM. `marker` appears in its command line, so that the test can find
 * its process.
 */
function stubbornPod(marker: string): string {
  const program = `process.on('SIGTERM', () => {}); setInterval(() => {}, 1000); console.log('stubborn') // ${marker}`;
  const containers = [{ name: 'stubborn', image: 'none', command: ['node', '-e', program] }];
  return JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'stubborn' }, spec: { containers } });
}

interface Supervisor {
  readonly process: ChildProcess;
  /** The supervisor's stdout and stderr so far. */
  readonly output: string;
  /**
   * Resolves once the supervisor has printed the text.
   * @throws Error with the supervisor's output and the tails of the cluster's logs, if it exits or times out first
   */
  printed(text: string): Promise<void>;
  /** Resolves with the supervisor's exit code and signal when it has exited. */
  readonly ended: Promise<readonly [number | null, NodeJS.Signals | null]>;
}

/** Starts `flotilla up` in the foreground as a child process, which is killed when the test ends. */
function supervise(t: Tap, place: Place, ...args: readonly string[]): Supervisor {
  const supervisor = spawn(process.execPath, [command, 'up', '--config', 'test.yaml', ...args], {
    cwd: place.directory,
    env: place.env,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  t.teardown(() => supervisor.kill('SIGKILL'));
  let output = '';
  for (const stream of [supervisor.stdout, supervisor.stderr]) {
    stream.on('data', (bytes: Buffer) => (output += bytes.toString()));
  }
  let isOver = false;
  const ended = (once(supervisor, 'close') as Promise<[number | null, NodeJS.Signals | null]>).finally(() => {
    isOver = true;
  });
  return {
    process: supervisor,
    get output() {
      return output;
    },
    async printed(text) {
      try {
        await until(text, () => {
          if (isOver) throw new Error(`ended before it printed: ${text}`);
          return output.includes(text);
        });
      } catch (error) {
        throw new Error(`${errorMessageOf(error)}\n${output}\n${endsOfLogs(place.state('logs'))}`, { cause: error });
      }
    },
    ended,
  };
}

function endsOfLogs(logs: string): string {
  if (!existsSync(logs)) return 'no logs';
  return readdirSync(logs)
    .map((name) => `${name}:\n${readText(join(logs, name)).slice(-2000)}`)
    .join('\n');
}

/** Returns the PIDs of all other processes that have `directory` in their command line or environment. */
function processesOf(directory: string): readonly number[] {
  return readdirSync('/proc')
    .map(Number)
    .filter((pid) => Number.isInteger(pid) && pid !== process.pid)
    .filter((pid) => {
      const text = readText(`/proc/${pid}/cmdline`) + readText(`/proc/${pid}/environ`);
      return text.includes(directory) && processIdentity(pid) !== undefined;
    });
}

function readText(file: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch (error) {
    // Treat an unreadable file as empty. For a file in /proc, it means that the process has exited since it was listed.
    if (error instanceof Error) return '';
    throw error;
  }
}

void t.test(
  'a single-process cluster starts with up --detach, serves the object commands, and keeps its objects across down and up',
  async (t) => {
    const place = freshPlace(t);
    place.write('test.yaml', config('one'));
    place.write('pod.yaml', manifest);
    t.teardown(() => place.run('down'));
    const up = await place.run('up', '--config', 'test.yaml', '--detach', '--apply', 'pod.yaml');
    t.equal(up.code, 0, up.stderr);
    t.match(
      up.stdout,
      /ready: elected, serving[^]*pod\/hello created[^]*export KUBECONFIG=\$PWD\/flotilla\/projects\/\w+\/test\/kubeconfig/,
    );
    t.equal(statSync(place.state('kubeconfig')).mode & 0o777, 0o600);

    const second = await place.run('up', '--config', 'test.yaml', '--nodes', '3');
    t.match(second, {
      code: 1,
      stderr: /cluster test is up already \(process \d+\): `\S+flotilla\.js down --cluster test` stops it.* node add /,
    });

    t.match((await place.run('get', 'nodes')).stdout, /^NAME +STATUS[^]*node-1 +Ready/);
    await until('the log of the pod', async () => (await place.run('logs', 'hello')).stdout, {
      equals: 'hello from the pod\n',
    });
    t.match((await place.run('get', 'po', '-A', '-l', 'app=hello')).stdout, /^NAMESPACE[^]*default +hello/);
    t.match((await place.run('get', 'po', 'hello', '-A')).stderr, /leave out --all-namespaces or the name/);
    t.match(
      (await place.run('get', 'nonsense')).stderr,
      /the server has no resource "nonsense"; it has .*\bconfigmaps\b.* endpointslices, events, flowschemas,/,
    );
    t.match((await place.run('get', 'pods', 'nobody')).stderr, /pods "nobody" not found/);
    t.equal((await place.run('apply', '-f', 'pod.yaml')).stdout, 'pod/hello unchanged\n');
    const hello = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'hello' } };
    t.has(JSON.parse((await place.run('get', 'pod', 'hello', '-o', 'json')).stdout), hello);
    const { stdout: listed } = await place.run('get', 'pods,nodes', '-o', 'yaml');
    t.has(parse(listed), { kind: 'List', items: [hello, { kind: 'Node' }] });
    t.notMatch(listed, /managedFields/);
    place.write('as.yaml', stringify(parse(readText(place.state('kubeconfig')))));
    t.match(await place.run('get', 'nodes', '--kubeconfig', 'as.yaml'), { code: 0, stdout: /node-1/ });
    const why = await place.run('why', 'hello');
    t.match(why.stdout, /^default\/hello is on node-1\. If it were scheduled now:\n\nNODE +TOTAL/, why.stderr);
    t.equal((await place.run('why', 'nobody')).stderr, 'flotilla: pods "nobody" not found\n', 'a refusal is no bug');
    mkdirSync(join(place.directory, 'deploy'));
    place.write('deploy/refused.yaml', refusedPod);
    t.equal((await place.run('apply', '-f', 'deploy')).stdout, 'pod/refused created\n');
    await until('why names the refused field', async () =>
      /not ready: .*FieldsRefused: .*localhostProfile/.test((await place.run('why', 'pods/refused')).stdout),
    );
    t.match(await place.run('delete', 'pods'), { code: 1, stderr: /name the objects to delete/ });
    const status = await place.run('status');
    t.match(
      status.stdout,
      /^cluster test \(test\.yaml\) is up: https[^]*leader[^]*kube-scheduler +scheduler-1[^]*node-1 +Ready/,
    );
    t.equal((await place.run('delete', '-f', 'pod.yaml')).stdout, 'pod "hello" deleted\n');
    t.has(await place.run('delete', 'pod', 'never', '--ignore-not-found'), { code: 0, stdout: '' });

    await place.run('apply', '-f', 'pod.yaml');
    t.equal((await place.run('down')).stdout, 'cluster test is down\n');
    t.same(processesOf(place.directory), [], 'no process is left');
    t.match(await place.run('status'), {
      code: 1,
      stderr: /no cluster is up in the project \S+: `\S+flotilla\.js up` starts one/,
    });

    const again = await place.run('up', '--config', 'test.yaml', '--detach');
    t.equal(again.code, 0, again.stderr);
    t.match((await place.run('get', 'pods')).stdout, /hello/, 'what was there is there again');
  },
);

void t.test(
  'a multi-process cluster restarts a killed API server without an API outage, and all of its processes exit when the supervisor is killed',
  async (t) => {
    const place = freshPlace(t);
    place.write('test.yaml', config('separate'));
    const supervisor = supervise(t, place);
    await supervisor.printed('Cluster test is up');
    const { processes } = place.running();
    t.same(processes.map(({ name }) => name).sort(), [
      'apiserver-1',
      'apiserver-2',
      'controllers-1',
      'dns-1',
      'dns-2',
      'node-1',
      'node-1-proxy',
      'scheduler-1',
      'store-1',
    ]);

    const pki = place.state('nodes/node-1/pki');
    await until('certificates of its own for the node', () =>
      ['client', 'server'].every((use) => existsSync(join(pki, `kubelet-${use}-current.pem`))),
    );
    t.match((await place.run('get', 'csr')).stdout, /kubelet-serving +system:node:node-1 .*Approved,Issued/);

    const killed = processes.find(({ name }) => name === 'apiserver-1');
    if (killed?.pid === undefined) throw new Error('apiserver-1 does not run');
    process.kill(killed.pid, 'SIGKILL');
    for (let i = 0; i < 5; i++) t.match(await place.run('get', 'nodes'), { code: 0, stdout: /node-1/ });
    await supervisor.printed('apiserver-1 is back');
    t.match(supervisor.output, /apiserver-1 was killed \(SIGKILL\); starting it again/);
    t.match(
      place.running().processes.find(({ name }) => name === 'apiserver-1'),
      { restarts: 1, state: 'ready' },
    );

    supervisor.process.kill('SIGKILL');
    await supervisor.ended;
    await until('the end of all processes', () => processesOf(place.directory).length, { equals: 0 });
    t.match(await place.run('down'), { code: 1, stderr: /no cluster is up/ });
  },
);

void t.test(
  'Ctrl-C stops all processes of flotilla up, even during the start, and a second Ctrl-C kills pods that ignore SIGTERM',
  async (t) => {
    const place = freshPlace(t);
    place.write('test.yaml', config('separate'));
    place.write('stubborn.json', stubbornPod(place.directory));
    // The first run is interrupted while it starts, and the second while its pod runs. In this order, the first run has
    // no pod to wait for when it stops.
    for (const args of [[], ['--apply', 'stubborn.json']]) {
      const supervisor = supervise(t, place, ...args);
      await supervisor.printed(' s  ');
      if (args.length > 0) {
        await until('the log of the pod', async () => (await place.run('logs', 'stubborn')).stdout, {
          equals: 'stubborn\n',
        });
      }
      supervisor.process.kill('SIGINT');
      supervisor.process.kill('SIGINT');
      if (args.length > 0) {
        // The two signals above arrived together and count as one Ctrl-C, so another one is needed to kill the pod.
        await supervisor.printed('press Ctrl-C again');
        supervisor.process.kill('SIGINT');
      }
      t.same(await supervisor.ended, [0, null]);
      t.same(processesOf(place.directory), []);
      if (args.length > 0) t.match(supervisor.output, 'cluster test is down');
    }
  },
);

void t.test(
  'flotilla reports a taken port, a bad config or a bad flag with a short message and exit code 1',
  async (t) => {
    const place = freshPlace(t);
    const server = createServer();
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    t.teardown(() => server.close());
    const { port } = server.address() as AddressInfo;
    place.write('test.yaml', config('separate', `apiLoadBalancer: { port: ${port} }`));
    t.match(await place.run('up', '--config', 'test.yaml'), {
      code: 1,
      stderr: `flotilla: port ${port}, for the API load balancer, is in use by another program: stop that program, or change apiLoadBalancer.port in test.yaml\n`,
    });
    place.write('broken.yaml', 'nodes: 3\n');
    t.match(await place.run('up', '--config', 'broken.yaml', '--detach'), {
      code: 1,
      stderr: /^flotilla: broken\.yaml:1: nodes must be .* the nodes themselves are `kubelets`/,
    });
    t.match(await place.run('up', '--config', 'nowhere.yaml'), {
      code: 1,
      stderr: /cannot read the cluster config nowhere\.yaml/,
    });
    t.match(await place.run('store', '--nonsense'), { code: 1, stderr: 'flotilla store: unknown flag --nonsense\n' });
    t.match(await place.run('kubelet'), { code: 1, stderr: /--tls-cert-file is required/ });
    t.match(await place.run('apiserver', '--secure-port=x'), {
      code: 1,
      stderr: /--secure-port: "x" is not a whole number/,
    });
    place.write('alias.yaml', 'a: *nothing\n');
    for (const args of [
      ['up', '--config', 'test.yaml', '--state-dir', 'alias.yaml'],
      ['up', '--config', 'alias.yaml'],
      ['apply', '-f', 'alias.yaml'],
      ['certs', '--dir', 'alias.yaml/certs'],
    ]) {
      t.match(await place.run(...args), { code: 1, stderr: /^flotilla: .*alias\.yaml.*\n$/ }, args.join(' '));
    }
    t.match(await place.run('get', 'pods', '-o', 'xml'), { code: 1, stderr: /wide, yaml, json/ });
    t.match(await place.run('frobnicate'), { code: 1, stderr: /unknown command 'frobnicate'/ });
    t.match(await place.run('get', 'pods', '--kubeconfig', 'none'), { code: 1, stderr: /kubeconfig none/ });
  },
);

void t.test(
  'the commands that flotilla up suggests work as printed when it is run with --detach and --state-dir',
  fullSizeOnly,
  async (t) => {
    const place = freshPlace(t);
    place.write('test.yaml', config('one', 'runtime: process'));
    const state = ['--state-dir', "Ann's state"];
    t.teardown(() => place.run('down', ...state));
    const { stdout, stderr } = await place.run('up', '--config', 'test.yaml', '--detach', ...state);
    t.match(stdout, /It runs in the background/, stderr);
    t.notMatch(stdout, /Ctrl-C|another terminal/);
    const type = (hint: RegExp, then = '', printed = stdout): string => {
      const line = hint.exec(printed)?.[0] ?? 'false';
      return execSync(line + then, {
        cwd: place.directory,
        env: { ...process.env, KUBECONFIG: 'another' },
        encoding: 'utf8',
      });
    };
    t.match(type(/export KUBECONFIG.*/, '; cat "$KUBECONFIG"'), /flotilla-admin/);
    t.match(type(/(?<= )\. .* &&/, ' echo $ETCDCTL_ENDPOINTS'), /^https:/);
    t.match(type(/\S+flotilla\.js get.*/), /node-1/);
    t.equal(type(/\S+flotilla\.js example.*/), 'deployment.apps/web created\nservice/web created\n');
    const second = await place.run('up', '--config', 'test.yaml', ...state);
    // Accept exit code 1, which `status` returns while the example's pods are still starting.
    t.match(type(/[^`]+flotilla\.js status[^`]*/, ' || test $? = 1', second.stderr), /^cluster test .* is up/);
    t.equal(type(/\S+flotilla\.js down.*/), 'cluster test is down\n');
  },
);

void t.test(
  'flotilla up fails, and leaves no process running, if a store member refuses its data directory',
  fullSizeOnly,
  async (t) => {
    const place = freshPlace(t);
    place.write('test.yaml', config('separate', 'schedulers: 0\ncontrollers: 0'));
    t.equal((await place.run('up', '--config', 'test.yaml', '--detach')).code, 0);
    t.equal((await place.run('down')).code, 0);
    const identityFiles = readdirSync(place.state('store/store-1')).filter((name) => name.startsWith('identity'));
    for (const name of identityFiles) writeFileSync(place.state(`store/store-1/${name}`), 'damaged');
    const refused = await place.run('up', '--config', 'test.yaml', '--detach');
    t.equal(refused.code, 1);
    t.match(refused.stderr, /^flotilla: store-1: .*store-1.*identity/);
    t.same(processesOf(place.directory), []);
  },
);

void t.test(
  "a local cluster's store uses TLS unless the config says tls: false, and an existing store cannot switch to TLS",
  fullSizeOnly,
  async (t) => {
    const place = freshPlace(t);
    const alone = config('one', 'schedulers: 0\ncontrollers: 0').replace(
      'kubelets: [{ name: node-1 }]',
      'kubelets: []',
    );
    place.write('test.yaml', alone.replace('store: {', 'store: { tls: false,'));
    t.teardown(() => place.run('down'));
    const up = await place.run('up', '--config', 'test.yaml', '--detach');
    t.equal(up.code, 0, up.stderr);
    const [endpoint = ''] = place.running().storeEndpoints;
    t.equal((await fetch(`http://${endpoint}/health`)).status, 200);
    t.equal((await place.run('down')).code, 0);

    place.write('test.yaml', alone);
    t.match(await place.run('up', '--config', 'test.yaml'), {
      code: 1,
      stderr:
        /^flotilla: the store of cluster test was created without TLS, .* write `tls: false` below `store:` in test\.yaml/,
    });
    rmSync(place.state(''), { recursive: true });
    t.equal((await place.run('up', '--config', 'test.yaml', '--detach')).code, 0);
    t.match(place.running().storeEndpoints, [/^https:/]);
    const variables = place.state('etcdctl.env');
    t.equal(statSync(variables).mode & 0o777, 0o600);
    t.match(readFileSync(variables, 'utf8'), place.running().storeEndpoints[0]);
  },
);

void t.test('a component exits if its supervisor disconnects before the component has started', async (t) => {
  const { directory } = freshPlace(t);
  const flags = [
    `--data-dir=${directory}`,
    '--listen-client-urls=http://127.0.0.1:0',
    '--listen-peer-urls=http://127.0.0.1:0',
  ];
  const component = spawn(process.execPath, [command, 'store', ...flags], {
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
  });
  t.teardown(() => component.kill('SIGKILL'));
  const ended = once(component, 'exit');
  component.disconnect();
  t.strictSame(await ended, [0, null]);
});

void t.test('--config accepts the name of a built-in config, unless a file with that name exists', async (t) => {
  const place = freshPlace(t);
  t.match(await place.run('status', '--config', 'local'), { code: 1, stderr: /cluster local is not up/ });
  place.write('local', config('one'));
  t.match(await place.run('status', '--config', 'local'), { code: 1, stderr: /cluster test is not up/ });
});

void t.test(
  "envtest's kubectl wrapper does not run itself recursively when its directory is in the PATH",
  async (t) => {
    const assets = (await freshPlace(t).run('envtest')).stdout.trim();
    const env = { PATH: `${assets}:${process.env['PATH']}` };
    t.match(execSync('kubectl --help', { env, encoding: 'utf8', timeout: 60_000 }), /logs/);
  },
);

void t.test(
  'the flotilla executable prints its version, its help, and the help of a command or a daemon',
  async (t) => {
    const place = freshPlace(t);
    t.match(await place.run('version'), { code: 0, stdout: /^flotilla \d+\.\d+\.\d+/ });
    t.same(await place.run('--version'), await place.run('version'));
    t.match(await place.run('--help'), { code: 0, stdout: /up[^]*down[^]*status[^]*store/ });
    t.match(await place.run('store', '--help'), { code: 0, stdout: /--initial-cluster[^]*\[ETCD_INITIAL_CLUSTER\]/ });
    t.match(await place.run('up', '--help'), { code: 0, stdout: /--detach/ });
  },
);
