/**
 * Tests a machine's supervisor and its systemd units, and how commands wait for the supervisor and stop the machine's
 * pods.
 */
import { until } from '@flotilla/base/test/support/until';
import { onOwnSystem } from '../support/own-system.ts';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { silentLogger, systemClock } from '@flotilla/base';
import {
  type MachineRecord,
  type RunningCluster,
  processIdentity,
  readMachineRecord,
  readRunning,
  writeMachineRecord,
  writeRunning,
} from '@flotilla/cluster';
import { createFiles, describeFailure, idleScript, override, startScript } from '@flotilla/base/test/support/bench';
import { sh, standIn } from '@flotilla/linux/test/support/own-machine';
import t, { type Test } from 'tap';
import { processGroup } from '../../dist/supervisor/process-group.js';
import { readMachineSpec } from '../../dist/supervisor/read-spec.js';
import { awaitProcesses } from '../../dist/supervisor/readiness.js';
import { refreshConfig } from '../../dist/supervisor/refresh-config.js';
import { foregroundService, stopMachine, stopMachinePods, systemdService } from '../../dist/supervisor/service.js';
import { startShutdownUnit } from '../../dist/system/systemd-units.js';
import { type TestContext, createContext, serverRecord, signal } from '../support/bench.ts';

const units = '/etc/systemd/system';
const containerd: MachineRecord = { ...serverRecord, runtime: { type: 'containerd', endpoint: '' } };

function machineWith(t: Test, record = serverRecord, files = {}): TestContext {
  const context = createContext(t, files);
  writeMachineRecord(context.state, record);
  return context;
}

function markRunning({ state }: TestContext, fields: Partial<RunningCluster>, pid = process.pid): void {
  const running = {
    pid,
    identity: processIdentity(pid),
    kubeconfig: state.kubeconfig,
    ready: false,
    processes: [],
    ...fields,
  };
  writeRunning(state.running, running as RunningCluster);
}

/**
 * Installs fake `systemctl` and `journalctl` programs. `systemctl show` prints the file `/run/shown`.
 * @returns a function that returns the `systemctl` invocations since it was last called
 */
function pretendSystemd(t: Test): () => readonly string[] {
  createFiles('/run', { 'systemd/system/': '', calls: '', shown: 'active' });
  t.teardown(() => void sh(`rm -rf /run/systemd ${units}/*`));
  standIn(t, 'systemctl', 'echo "$*" >> /run/calls; [ "$1" != show ] || cat /run/shown');
  standIn(t, 'journalctl', 'echo "last line of $*"');
  return () => {
    const calls = readFileSync('/run/calls', 'utf8').split('\n').slice(0, -1);
    writeFileSync('/run/calls', '');
    return calls;
  };
}

const settingsIn = (file: string): readonly string[] =>
  readFileSync(`${units}/${file}`, 'utf8')
    .replace(/="[^"]+" "[^"]+\.js"/, '=flotilla')
    .split('\n');

t.test(
  'systemdService installs flotilla.service for a single state directory, and starts or restarts that unit as requested',
  onOwnSystem,
  async (t) => {
    const [context, other] = [machineWith(t), machineWith(t)];
    const service = systemdService(context);
    t.strictSame(service.problems(), [
      'systemd does not run this machine: add --foreground, and let your init system run that',
    ]);
    const calls = pretendSystemd(t);
    t.strictSame(service.problems(), []);
    markRunning(context, {});
    t.equal(
      await describeFailure(service.start()),
      `ALREADY_UP: Flotilla already runs on ${context.state.root} (process ${process.pid})`,
    );
    rmSync(context.state.running);
    await service.start();
    t.strictSame(calls(), ['daemon-reload', 'enable flotilla.service', 'start flotilla.service']);
    t.strictSame(context.said(), ['flotilla.service is enabled and started']);
    for (const line of [
      `ExecStart=flotilla resume --state-dir "${context.state.root}"`,
      'Restart=always',
      'KillMode=mixed',
      'WantedBy=multi-user.target',
    ])
      t.ok(settingsIn('flotilla.service').includes(line), line);
    t.equal(statSync(`${units}/flotilla.service`).mode & 0o777, 0o644);
    markRunning(context, {});
    await service.start({ restart: true });
    t.equal(calls().at(-1), 'restart flotilla.service');
    t.strictSame(service.problems(), []);
    t.strictSame(systemdService(other).problems(), [
      `${units}/flotilla.service runs another state directory: \`flotilla leave\` that one first`,
    ]);
    await stopMachine(other);
    await startShutdownUnit(other.state, serverRecord);
    t.strictSame(calls(), [], 'another state directory leaves the unit alone');

    t.equal(await service.problem(), undefined);
    t.strictSame(calls(), ['show --value --property=SubState flotilla.service']);
    for (const subState of ['auto-restart', 'failed']) {
      writeFileSync('/run/shown', subState);
      t.equal(
        await service.problem(),
        'flotilla.service has failed: last line of --identifier=flotilla --lines=1 --output=cat',
      );
    }
  },
);

t.test(
  'flotilla-shutdown.service stops the pods when the machine reboots, but uninstalling that unit leaves the pods running',
  onOwnSystem,
  async (t) => {
    const [context, calls] = [machineWith(t), pretendSystemd(t)];
    const [service, start] = [systemdService(context), 'start --no-block flotilla-shutdown.service'];
    await service.start();
    calls();
    await startShutdownUnit(context.state, serverRecord);
    await startShutdownUnit(context.state, serverRecord);
    t.strictSame(calls(), ['daemon-reload', start, start]);
    t.strictSame(readdirSync(units), ['flotilla-shutdown.service', 'flotilla.service']);
    writeFileSync(`${units}/flotilla-shutdown.service`, 'an older version');
    await startShutdownUnit(context.state, containerd);
    t.strictSame(calls(), ['daemon-reload', start]);
    t.ok(
      settingsIn('flotilla-shutdown.service').includes(
        `ExecStop=flotilla stop-pods --state-dir "${context.state.root}"`,
      ),
    );
    t.equal(statSync(`${units}/flotilla-shutdown.service`).mode & 0o777, 0o644);
    t.ok(settingsIn('cri-containerd-.scope.d/flotilla-shutdown.conf').includes('Before=flotilla-shutdown.service'));
    await service.remove();
    const removal = [
      'disable --now flotilla.service',
      'daemon-reload',
      'show --value --property=ActiveState flotilla-shutdown.service',
    ];
    t.strictSame([calls(), readdirSync(units)], [[...removal, 'stop flotilla-shutdown.service'], []]);

    createFiles('/', { 'run/shown': 'inactive', [`${units}/cri-containerd-.scope.d/own.conf`]: '' });
    await service.start();
    await service.remove();
    t.strictSame([calls().slice(3), readdirSync(units)], [removal, ['cri-containerd-.scope.d']]);
    await service.start();
    rmSync('/run/systemd', { recursive: true });
    await startShutdownUnit(context.state, serverRecord);
    await service.remove();
    t.strictSame(calls().slice(3), ['disable flotilla.service'], 'without a running systemd only the files go');
  },
);

t.test(
  'stopMachine stops the supervisor with SIGTERM, and reports a supervisor that does not exit',
  onOwnSystem,
  async (t) => {
    const context = machineWith(t);
    const [polite, deaf] = [await startScript(t, idleScript), await startScript(t, `trap '' TERM; ${idleScript}`)];
    markRunning(context, {}, deaf.pid);
    t.equal(
      await describeFailure(stopMachine(context)),
      `NOT_READY: gave up after 120 s without progress: the supervisor (process ${deaf.pid}) has not stopped`,
    );
    markRunning(context, {}, polite.pid);
    await stopMachine({ ...context, clock: systemClock });
    t.equal(processIdentity(polite.pid), undefined);
  },
);

t.test('awaitProcesses includes the last logged warning of a process that is not ready in its error', async (t) => {
  const log = (...lines: readonly object[]) => lines.map((line) => `${JSON.stringify(line)}\n`).join('');
  const context = machineWith(t, serverRecord, {
    'logs/apiserver.log': log(
      { level: 'warn', msg: 'old' },
      { level: 'error', msg: 'no store', error: 'refused' },
      { level: 'info', msg: 'retrying' },
    ),
    'logs/one.log': log(
      { level: 'warn', msg: 'no leader', reason: 'alone' },
      { level: 'warn', msg: 'slow disk', reason: 7 },
    ),
  });
  const service = { problem: () => Promise.resolve(undefined) };
  const wait = (component?: string) =>
    describeFailure(
      awaitProcesses(
        { ...context, service },
        component === undefined ? undefined : (one) => one.component === component,
      ),
    );
  const processIn = (component: string, state: string, restarts = 0, name = component) => ({
    name,
    component,
    state,
    restarts,
    pid: 1,
    lastExit: 'ended with code 1',
  });
  const late = 'NOT_READY: gave up after 120 s without progress:';
  t.equal(await wait(), `${late} the supervisor has not started`);
  t.equal(await wait('store'), `${late} the supervisor has not started`);
  const member = processIn('store', 'ready', 5, 'one');
  const cases = [
    [processIn('control-plane', 'starting', 2), `${late} the control plane is not ready: no store: refused`],
    [processIn('agent', 'starting'), `${late} the agent is not ready: slow disk`],
    [processIn('other', 'starting'), `${late} the other is not ready`],
    [processIn('store', 'waiting', 3, 'one'), "COMPONENT_FAILED: the store's member ended with code 1"],
  ] as const;
  for (const [one, expected] of cases) {
    markRunning(context, { processes: [member, one] });
    t.equal(await wait(), expected);
  }
  markRunning(context, { processes: [member, processIn('agent', 'starting')] });
  t.equal(await wait('store'), 'no failure');
  t.match(await wait('agent'), /the agent is not ready/);
  markRunning(context, { processes: [member], ready: true });
  t.equal(await wait(), 'no failure');
});

t.test(
  "readMachineSpec adds the machine's IP addresses, except those in the pod CIDR, to the API server's SANs, and picks up registries.yaml",
  onOwnSystem,
  async (t) => {
    const { state } = machineWith(t, serverRecord, { 'pki/generation': '7', 'api-servers.json': '["192.0.2.9:6443"]' });
    sh('ip address add 10.244.0.1/32 dev peer0');
    const { apiServer, store, images } = await readMachineSpec(state, serverRecord);
    t.strictSame(apiServer.certSans.slice(-3), ['192.0.2.2', '192.0.2.3', '7.generation.flotilla.internal']);
    t.notOk(apiServer.certSans.includes('10.244.0.1'));
    t.hasStrict(store, { otherMembers: ['192.0.2.9'] });
    t.equal(images, undefined);
    createFiles('/etc/flotilla', { 'registries.yaml': '' });
    t.strictSame((await readMachineSpec(state, serverRecord)).images, {
      fallback: false,
      registries: '/etc/flotilla/registries.yaml',
    });
  },
);

t.test(
  'the supervisor restarts crashed processes, follows an address change, and stops all processes of a removed server',
  onOwnSystem,
  async (t) => {
    standIn(t, 'daemon', `echo '{"type":"ready"}' >&$NODE_CHANNEL_FD; exec sleep infinity`);
    override(t, process, 'execPath', '/usr/local/sbin/daemon');
    const after: typeof systemClock.after = (delayMs, callback) =>
      systemClock.after(delayMs === 2_000 ? 20 : delayMs, callback);
    const context = { ...machineWith(t), clock: { ...systemClock, after } };
    const [{ state }, service, heard] = [context, foregroundService(context), [] as string[]];
    t.teardown(() => service.remove());
    const hear = async (count: number): Promise<readonly string[]> => {
      await until(async () => heard.push(...context.said()) >= count || (await service.problem()));
      return heard.splice(0, count).sort();
    };
    const ready = ['the agent is ready', 'the control plane is ready', "the store's member is ready"];
    const processNamed = (name: string) => readRunning(state.running)?.processes.find((one) => one.name === name);
    const killProcess = (name: string) => process.kill(processNamed(name)?.pid ?? NaN, 'SIGKILL');
    t.strictSame(service.problems(), []);
    await service.start();
    t.strictSame(await hear(3), ready);
    await until(() => existsSync(state.etcdctl));
    t.match(readFileSync(state.etcdctl, 'utf8'), "ETCDCTL_ENDPOINTS='https://192.0.2.1:2379'");
    t.strictSame(
      [readRunning(state.running)?.ready, existsSync(state.origin), existsSync(state.log('supervisor'))],
      [true, true, true],
    );
    t.match(await describeFailure(() => foregroundService(context).start()), /^ALREADY_UP/);

    killProcess('agent');
    t.strictSame(await hear(2), ['the agent is back', 'the agent was killed (SIGKILL); restarting it']);
    t.hasStrict(processNamed('agent'), { state: 'ready', restarts: 1, lastExit: 'was killed (SIGKILL)' });

    createFiles(state.root, { 'founded/one': '' });
    killProcess('one');
    t.match(await hear(2), [/member has lost its data .*`flotilla node remove one`.*`flotilla recover`/, /is back/]);

    sh('ip address add 192.0.2.100/32 dev eth0');
    await until(() => readFileSync(state.addresses, 'utf8'), { includes: '192.0.2.100' });
    sh('ip address flush dev eth0 to 192.0.2.0/28');
    const floating = /^waiting for an address on eth0, which had 192.0.2.1. .* may be a floating address: .* --address/;
    t.match((await hear(1))[0], floating);
    sh('ip address add 192.0.2.5/24 dev eth0');
    await until(() => heard.push(...context.said()) > 0 && ready.every((text) => heard.includes(text)));
    t.strictSame(
      heard
        .splice(0)
        .filter((text) => !floating.test(text))
        .sort(),
      [...ready, "this machine's address has changed from 192.0.2.1 to 192.0.2.5"],
    );
    t.strictSame(readMachineRecord(state), {
      ...serverRecord,
      address: '192.0.2.5',
      ignoresCni: true,
      initialCluster: 'one=https://192.0.2.5:2380',
    });

    const agent = processNamed('agent')?.pid ?? NaN;
    createFiles(state.store('one'), { removed: '' });
    killProcess('one');
    t.strictSame(await hear(1), [
      'this server was removed from the store, and runs nothing more; `flotilla leave` cleans it',
    ]);
    await until(() => processIdentity(agent) === undefined);
    await service.remove();
    t.strictSame([existsSync(state.running), await service.problem()], [false, undefined]);
  },
);

t.test('the supervisor lowers its OOM score, and logs a warning if that is not permitted', onOwnSystem, async (t) => {
  const score = `/proc/${process.pid}/oom_score_adj`;
  const startWithScoreFile = async (mountOption: 'rw' | 'ro'): Promise<readonly string[]> => {
    // A regular file is mounted over the kernel's oom_score_adj, because the test may lack CAP_SYS_RESOURCE.
    sh(`printf 0 >/run/score; mount --bind -o ${mountOption} /run/score ${score}`);
    const context = machineWith(t, { ...serverRecord, address: '10.0.0.1', interface: 'lo' });
    const service = foregroundService(context);
    await service.start();
    await service.remove();
    sh(`umount ${score}`);
    return ['/run/score', context.state.log('supervisor')].map((file) => readFileSync(file, 'utf8'));
  };
  t.strictSame(await startWithScoreFile('rw'), ['-999', '']);
  t.match(await startWithScoreFile('ro'), [/^0$/, /oom_score_adj stays 0.*not shielded from the OOM killer/]);
});

t.test('refreshConfig warns on a worker that the manifests folder has no effect', onOwnSystem, async (t) => {
  createFiles('/etc/flotilla', { 'manifests/': '' });
  t.teardown(() => rmSync('/etc/flotilla/manifests', { recursive: true }));
  const [worker, server] = [machineWith(t, { ...serverRecord, role: 'worker' }), machineWith(t)];
  await Promise.all([worker, server].map(refreshConfig));
  t.strictSame(
    [worker.said(), server.said()],
    [['warning: /etc/flotilla/manifests has no effect on a worker: put the manifests on a server'], []],
  );
});

t.test(
  'in the foreground, the supervisor waits for the machine to get an IP address, and reports the reason for a failed start',
  onOwnSystem,
  async (t) => {
    const context = machineWith(t, { ...serverRecord, address: '10.0.0.1', interface: 'lo' });
    pretendSystemd(t);
    await systemdService(context).start();
    standIn(t, 'systemctl', 'echo no bus >&2; exit 1');
    const [service, heard] = [foregroundService(context), context.said()];
    await service.start();
    await until(() => heard.push(...context.said()) >= 3);
    await service.remove();
    t.strictSame(heard.slice(1), [
      'a reboot may kill the pods without their grace periods: systemctl daemon-reload failed: no bus',
      'waiting for an address on lo, which had 10.0.0.1',
    ]);
    const lost = foregroundService(createContext(t));
    await lost.start();
    t.match(await describeFailure(lost.ended()), /^NOT_A_MACHINE/);
    t.match(await lost.problem(), /has no machine.json/);
  },
);

t.test(
  'stopMachinePods stops the pods through the kubelet, and fails if the kubelet does not confirm the stop',
  onOwnSystem,
  async (t) => {
    const { state, report } = machineWith(t, serverRecord, { 'nodes/one/': '' });
    const stop = () => describeFailure(stopMachinePods(state, { clock: systemClock, report, kill: signal }));
    t.strictSame(
      [await stop(), existsSync(state.log('stop-pods'))],
      ['no failure', false],
      'no pod has run since the boot',
    );
    mkdirSync('/run/flotilla');
    t.strictSame(
      [await stop(), existsSync(state.log('stop-pods'))],
      ['no failure', true],
      'no kubelet has recorded a runtime',
    );
    rmSync(state.log('stop-pods'));
    const [requests, answers] = [[] as unknown[], ['{"type":"done","killed":[]}\n', '']];
    const kubelet = createServer((socket) =>
      socket.once('data', (line) => {
        requests.push(JSON.parse(String(line)));
        socket.end(answers.shift() ?? '');
      }),
    ).listen(`${state.node('one')}/shutdown.sock`);
    t.teardown(() => kubelet.close());
    await once(kubelet, 'listening');
    t.strictSame(
      [await stop(), requests, existsSync(state.log('stop-pods'))],
      ['no failure', [{ type: 'stop', marksNotReady: true }], false],
    );
    t.equal(await stop(), 'PODS_NOT_STOPPED: the kubelet has not confirmed that its pods have stopped; try again');
  },
);

t.test(
  'processGroup fails if a component that is marked as a daemon fails, but tolerates the failure of a non-daemon component',
  async (t) => {
    const plan = (isDaemon: boolean, kind: string, options: object) => ({
      name: kind,
      kind,
      isDaemon,
      options,
      argv: [],
      waitsFor: [],
      uses: [],
      stopGraceMs: 0,
      generation: 0,
      placement: 'in-process',
    });
    const start = async (...plans: readonly object[]) => {
      const dependencies = { env: {}, clock: systemClock, logger: () => silentLogger, shared: {} };
      const group = await processGroup('agent').start({ plans: JSON.stringify(plans) }, dependencies as never);
      t.teardown(() => group.close());
      return describeFailure(Promise.race([group.stopped, group.ready?.catch(() => group.stopped)]));
    };
    const working = plan(true, 'log-rotation', { directory: createContext(t).state.logs, maxBytes: 1 });
    t.equal(await start(working, plan(false, 'loopback-balancer', { stateDirectory: '/absent' })), 'no failure');
    t.match(
      await start(working, plan(true, 'loopback-balancer', { stateDirectory: '/absent' })),
      /^COMPONENT_FAILED: .*ENOENT/,
    );
    t.strictSame(
      (['agent', 'control-plane'] as const).map((name) => processGroup(name).tuneProcess !== undefined),
      [true, false],
    );
  },
);
