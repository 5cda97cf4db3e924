/** Metrics of the kubelet itself (`/metrics`) and of its probes (`/metrics/probes`), under Kubernetes' names. */
import { gitVersion, kubernetesVersion } from '@flotilla/api';
import type { RuntimeService } from '@flotilla/cri';
import type { PodIdentity } from '../pod/pod-identity.ts';
import type { ProbeCount } from '../probe/prober.ts';
import { expositionOf, type Metric } from './exposition.ts';

export interface PodProbeCount extends ProbeCount {
  readonly pod: PodIdentity;
}

export interface KubeletState {
  readonly nodeName: string;
  readonly runtime: RuntimeService;
}

export async function kubeletMetrics({ nodeName, runtime }: KubeletState): Promise<string> {
  const [{ items: sandboxes }, { containers }, ofProcess] = await Promise.all([
    runtime.listPodSandbox({}),
    runtime.listContainers({}),
    processMetrics(),
  ]);
  const running = new Set(
    sandboxes.filter(({ state }) => state === 'SANDBOX_READY').map(({ metadata }) => metadata.uid),
  );
  const byState = ['created', 'running', 'exited'].map((name) => ({
    labels: { container_state: name },
    value: containers.filter(({ state }) => state === `CONTAINER_${name.toUpperCase()}`).length,
  }));
  const build = { git_version: gitVersion, major: `${kubernetesVersion.major}`, minor: `${kubernetesVersion.minor}` };
  const gauge = (name: string, help: string, samples: Metric['samples']): Metric => ({
    name,
    help,
    samples,
    type: 'gauge',
  });
  const own = expositionOf([
    gauge('kubelet_node_name', 'Always 1; the label names the node', [{ labels: { node: nodeName }, value: 1 }]),
    gauge('kubelet_running_containers', 'Containers by their state', byState),
    gauge('kubelet_running_pods', 'Pods that have a running sandbox', [{ labels: {}, value: running.size }]),
    gauge('kubernetes_build_info', 'Always 1; the labels name the version', [{ labels: build, value: 1 }]),
  ]);
  return `${own}${ofProcess}`;
}

/** Most kubelets are never asked, so the library is loaded at the first request. */
async function processMetrics(): Promise<string> {
  const { Registry, addProcessMetrics } = await import('@flotilla/base/metrics');
  const registry = new Registry();
  addProcessMetrics(registry);
  return registry.metrics();
}

export function probeMetrics(counts: readonly PodProbeCount[]): string {
  const samples = counts.map(({ pod, container, kind, result, count }) => ({
    labels: { container, namespace: pod.namespace, pod: pod.name, pod_uid: pod.uid, probe_type: kind, result },
    value: count,
  }));
  return expositionOf([
    { name: 'prober_probe_total', help: 'Cumulative number of probes by result', type: 'counter', samples },
  ]);
}
