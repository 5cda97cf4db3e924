/** Tests the restart rule `RestartAllContainers`, which runs a pod again from its first init container. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Container, type Pod, findCondition } from '@flotilla/api';
import { type ContainerView, createRestartBackoff, planPod } from '@flotilla/kubelet';
import t from 'tap';
import { exited, podWith, running, sidecar, viewOf } from '../support/fakes.ts';
import { isReady, main, openKubelet, sh } from '../support/kubelet-bench.ts';

const restartAll = { action: 'RestartAllContainers', exitCodes: { operator: 'NotIn', values: [0, 1] } };
const withRule = { restartPolicy: 'Never', restartPolicyRules: [restartAll] };

t.test('planPod stops all containers after a matching exit, and then starts them again in order', (t) => {
  const restartOne = { action: 'Restart', exitCodes: { operator: 'In', values: [7] } };
  const pod = podWith({
    restartPolicy: 'Never',
    initContainers: [{ name: 'init' }, sidecar],
    containers: [
      { name: 'main', ...withRule, restartPolicyRules: [restartOne, restartAll] },
      { name: 'peer', ...withRule },
    ],
  });
  const again = (view: ContainerView): ContainerView => ({
    ...view,
    id: `${view.name}-again`,
    attempt: 1,
    createdFrom: { image: '', resources: {}, round: 1 },
  });
  const mainExits = (code: number) => [exited('init', 0), running('sidecar'), exited('main', code), running('peer')];
  const stopped = [exited('init', 0), exited('sidecar', 137), exited('main', 42), exited('peer', 137)];
  const initialized = [again(exited('init', 0)), again(running('sidecar')), ...stopped];
  const cases: readonly (readonly [string, readonly ContainerView[], string])[] = [
    ['no rule matches', mainExits(1), ''],
    ['an earlier rule matches', mainExits(7), 'start main in round 0'],
    ['the rule matches', mainExits(42), 'stop sidecar, stop peer'],
    ['all have stopped', stopped, 'start init in round 1'],
    ['the init container runs again', [again(running('init')), ...stopped], ''],
    ['it has completed', [again(exited('init', 0)), ...stopped], 'start sidecar in round 1'],
    ['it has failed', [again(exited('init', 1)), ...stopped], 'finished'],
    ['the sidecar has started', initialized, 'start main in round 1, start peer in round 1'],
    ['old exits match no more', [again(running('main')), again(running('peer')), ...initialized], ''],
    [
      'a new exit matches',
      [again(exited('main', 42)), again(running('peer')), ...initialized],
      'stop peer, stop sidecar',
    ],
    ['all have completed', [again(exited('main', 0)), again(exited('peer', 0)), ...initialized], 'finished'],
  ];
  for (const [title, containers, expected] of cases) {
    const healthOf = () => ({ started: true, failure: undefined });
    const plan = planPod({ pod, view: viewOf(...containers), backoff: createRestartBackoff(), healthOf, nowMs: 3000 });
    const steps = [
      ...plan.stops.map(({ view }) => `stop ${view.name}`),
      ...plan.starts.map(({ container, round = 0 }) => `start ${container.name} in round ${round}`),
    ];
    t.equal(plan.finished ? 'finished' : steps.join(', '), expected, title);
  }
  t.end();
});

const statusesOf = ({ status }: Pod) => [
  ...(status?.initContainerStatuses ?? []),
  ...(status?.containerStatuses ?? []),
];
const restartCounts = (pod: Pod): string =>
  statusesOf(pod)
    .map(({ restartCount }) => restartCount)
    .join(' ');

/** A container that runs until the test creates the file, and then deletes it and exits with 42. */
const exitingOn = (file: string, more: Partial<Container>): Container =>
  main(sh(`until rm ${file} 2>/dev/null; do sleep 0.02; done; exit 42`), { ...withRule, ...more });
const forever = sh('trap "" TERM; exec sleep 3600');

for (const source of ['main', 'sidecar']) {
  t.test(
    `a matching exit of the ${source} container restarts the pod in place, even if the kubelet was down`,
    async (t) => {
      const bench = await openKubelet(t, { stopPodsOnClose: false });
      const [file, log] = [join(bench.directory, 'exit'), join(bench.directory, 'log')];
      const waiting = (name: string, more: Partial<Container> = {}) => exitingOn(`${file}-${name}`, { name, ...more });
      await bench.createPod('job', {
        restartPolicy: 'Never',
        initContainers: [main(sh(`echo init >>${log}`), { name: 'init' }), waiting('sidecar', sidecar)],
        containers: [waiting('main'), main(forever, { name: 'peer' })],
      });
      const before = await bench.podUntil('job', isReady);
      await bench.kubelet.close();
      writeFileSync(`${file}-${source}`, '');
      await bench.start({ stopPodsOnClose: false });

      const after = await bench.podUntil('job', (pod) => isReady(pod) && restartCounts(pod) === '1 1 1 1');
      t.same(
        statusesOf(after).map(({ lastState }) => lastState?.terminated?.exitCode),
        source === 'main' ? [0, 137, 42, 137] : [0, 42, 137, 137],
      );
      t.equal(readFileSync(log, 'utf8'), 'init\ninit\n');
      t.has(after.status, { phase: 'Running', podIP: before.status?.podIP });
      t.equal(findCondition(after, 'AllContainersRestarting')?.status, 'False');
      await bench.deletePod('job', 1);
      await bench.podGone('job');
    },
  );
}

t.test('a matching exit of an init container restarts the containers before it', async (t) => {
  const bench = await openKubelet(t);
  const file = join(bench.directory, 'tried');
  await bench.createPod('job', {
    restartPolicy: 'Never',
    terminationGracePeriodSeconds: 0,
    initContainers: [
      main(forever, sidecar),
      main(['true'], { name: 'init' }),
      main(sh(`[ -e ${file} ] || { touch ${file}; exit 42; }`), { name: 'source', ...withRule }),
    ],
    containers: [main(['true'])],
  });
  const pod = await bench.podUntil('job', ({ status }) => status?.phase === 'Succeeded');
  t.equal(restartCounts(pod), '1 1 1 0');
});

t.test('a pod that keeps restarting all its containers backs off, and stays Running and Initialized', async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('job', {
    restartPolicy: 'Never',
    initContainers: [main(['true'], { name: 'init' })],
    containers: [main(sh('exit 42'), withRule)],
  });
  const pod = await bench.podUntil('job', (one) => statusesOf(one)[0]?.state?.waiting?.reason === 'CrashLoopBackOff');
  t.same([restartCounts(pod), pod.status?.phase], ['1 1', 'Running']);
  t.equal(statusesOf(pod)[1]?.state?.waiting?.reason, 'RestartingAllContainers');
  t.same(
    ['Initialized', 'AllContainersRestarting'].map((type) => findCondition(pod, type)?.status),
    ['True', 'True'],
  );
});
