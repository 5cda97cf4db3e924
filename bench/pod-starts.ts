/**
 * Measures how long it takes to start 20 pods at once on one node, until all are Running. Their small image is already
 * on the node. It alternates between the sandbox runtime and containerd with runc and CNI, both under Flotilla's
 * kubelet. The CPU time covers the kubelet, the runtime and all their child processes. `pods.ts` runs this program with
 * the number of runs and the scale as arguments, and reads the result rows from its stdout.
 */
import { join } from 'node:path';
import { pods } from '@flotilla/api';
import { endAll, systemClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import type { NodeRuntime } from '@flotilla/cri';
import { openImageLibrary } from '@flotilla/oci';
import { openClusterNamespaces, openSandboxRuntime } from '@flotilla/runtime';
import { startContainerd, testImage } from '@flotilla/runtime/test/support/containerd-bench';
import { type KubeletBench, main, openKubelet } from '@flotilla/kubelet/test/support/kubelet-bench';
import type { Teardown } from '#support/cluster.js';
import { endWithScopes, withScope } from '#support/scope.js';
import type { BenchmarkContext, Row } from './benchmark.ts';
import { cpuSecondsBelow, readCpuSeconds } from './proc.ts';
import { Samples } from './samples.ts';

const fullCount = 20;
const goal = { of: 'ratio', is: 'at least', bound: 2 } as const;

interface Side {
  readonly side: Row['side'];
  readonly node: KubeletBench;
}

async function measure({ runs, scale = 1, say }: BenchmarkContext): Promise<readonly Row[]> {
  const podsAtOnce = Math.ceil(fullCount * scale);
  const samples = new Samples();
  await withScope(async (scope) => {
    const containerd = await startContainerd();
    scope.teardown(() => containerd.close());
    const openRuntime = (): Promise<NodeRuntime> => containerd.open();
    const sides: readonly Side[] = [
      { side: 'flotilla', node: await openSandboxKubelet(scope, containerd.archive) },
      { side: 'containerd', node: await openKubelet(scope, { openRuntime }) },
    ];
    // Start one unmeasured pod on each runtime first, to fill caches and unpack the image.
    for (const { node } of sides) await startPods(node, { count: 1, name: 'first' });
    for (let run = 0; run < runs; run++) {
      for (const { side, node } of sides) {
        const { seconds, cpuSeconds } = await startPods(node, { count: podsAtOnce, name: `run-${run}` });
        samples.add({ name: 'starts of pods', side, unit: '/s', goal }, podsAtOnce / seconds);
        samples.add({ name: 'CPU of a start', side, unit: 'ms' }, (1000 * cpuSeconds) / podsAtOnce);
        say(`${side}: ${podsAtOnce} pods in ${seconds.toFixed(2)} s, with ${cpuSeconds.toFixed(2)} s of CPU`);
      }
    }
  });
  return samples.rows();
}

function openSandboxKubelet(scope: Teardown, archive: string): Promise<KubeletBench> {
  return openKubelet(scope, {
    podCidr: '10.244.0.0/24',
    async openRuntime({ clusterId, nodeName, dataDirectory, logger }) {
      const imageDirectory = join(dataDirectory, 'images');
      const library = openImageLibrary({ directory: imageDirectory, clock: systemClock });
      await library.load(archive);
      await library.close();
      const namespaces = await openClusterNamespaces();
      const runtime = await openSandboxRuntime({
        namespaces,
        directory: join(dataDirectory, 'runtime'),
        owner: { clusterId, nodeName },
        podCidr: '10.244.0.0/24',
        imageDirectory,
        clock: systemClock,
        logger,
      });
      return { ...runtime, close: () => endAll([() => runtime.close(), () => namespaces.close()]) };
    },
  });
}

interface Start {
  readonly count: number;
  readonly name: string;
}

/**
 * Starts `count` pods at once and returns the wall time and CPU time until all are Running. The pods are deleted before
 * it returns.
 */
async function startPods(node: KubeletBench, { count, name }: Start) {
  const names = Array.from({ length: count }, (_, i) => `${name}-${i}`);
  const startedAtMs = performance.now();
  const cpuBefore = cpuSeconds();
  const containers = [main(['sleep', '86399'], { image: testImage })];
  await Promise.all(names.map((one) => node.createPod(one, { containers, terminationGracePeriodSeconds: 0 })));
  await untilAll(node, (phases) => phases.length === count && phases.every((phase) => phase === 'Running'));
  const measured = { seconds: (performance.now() - startedAtMs) / 1000, cpuSeconds: cpuSeconds() - cpuBefore };
  await Promise.all(names.map((one) => node.deletePod(one, 0)));
  await untilAll(node, (phases) => phases.length === 0);
  return measured;
}

/** Returns the CPU seconds used by this process, in which the kubelets run, and by all its descendants. */
function cpuSeconds(): number {
  return readCpuSeconds(process.pid) + cpuSecondsBelow(process.pid);
}

async function untilAll(
  node: KubeletBench,
  holds: (phases: readonly (string | undefined)[]) => boolean,
): Promise<void> {
  const resource = node.client.resource(pods);
  const phases = async () => (await resource.list({ namespace: 'default' })).items.map(({ status }) => status?.phase);
  await until(async () => holds(await phases()), { pauseMs: 10, maxPauseMs: 10 });
}

const say = (line: string): void => void process.stderr.write(`  ${line}\n`);
endWithScopes(say);
process.stdout.write(
  JSON.stringify(await measure({ runs: Number(process.argv[2]), scale: Number(process.argv[3]), say })),
);
