/**
 * Formats resource usage as Prometheus metrics, for `/metrics/resource` and, with cAdvisor's metric names, for
 * `/metrics/cadvisor`.
 */
import { availableParallelism } from 'node:os';
import { type Metric, type Sample, formatExposition } from '@flotilla/base/metrics';
import type { StatsService } from '@flotilla/cri';
import type { NetworkInterfaceUsage } from '@flotilla/linux';
import { cgroupMetrics } from './cgroup-metrics.ts';
import { podUsages, type ContainerUsage, type NodeUsage } from './usage.ts';

/** Returns the body of `/metrics/resource`, which metrics-server and other sources of autoscaling metrics scrape. */
export function resourceMetrics(usage: NodeUsage): string {
  const { atMs, machine, containers } = usage;
  const { memory, cpuNs } = machine;
  const ofNode = (value: number): Sample[] => [{ labels: {}, value, atMs }];
  const ofContainers = (value: (one: ContainerUsage) => number): Sample[] =>
    containers.map((one) => ({ labels: namesOf(one), value: value(one), atMs: one.atMs }));
  const ofPods = (value: (one: ContainerUsage) => number): Sample[] =>
    podUsages(usage).map(({ pod, containers: own }) => ({
      labels: { namespace: pod.namespace, pod: pod.name },
      value: own.reduce((sum, one) => sum + value(one), 0),
      atMs,
    }));
  const cpu = { type: 'counter', help: 'Cumulative CPU time consumed in seconds' } as const;
  const workingSet = { type: 'gauge', help: 'Current working set in bytes' } as const;
  return formatExposition([
    { name: 'container_cpu_usage_seconds_total', ...cpu, samples: ofContainers(cpuSeconds) },
    { name: 'container_memory_working_set_bytes', ...workingSet, samples: ofContainers(workingSetBytes) },
    {
      name: 'container_start_time_seconds',
      type: 'gauge',
      help: 'Start time of the container since the Unix epoch in seconds',
      samples: ofContainers(startSeconds),
    },
    { name: 'node_cpu_usage_seconds_total', ...cpu, samples: ofNode(Number(cpuNs) / 1e9) },
    { name: 'node_memory_working_set_bytes', ...workingSet, samples: ofNode(memory.capacity - memory.available) },
    { name: 'pod_cpu_usage_seconds_total', ...cpu, samples: ofPods(cpuSeconds) },
    { name: 'pod_memory_working_set_bytes', ...workingSet, samples: ofPods(workingSetBytes) },
    {
      name: 'resource_scrape_error',
      type: 'gauge',
      help: '1 if there was an error while getting the metrics',
      samples: [{ labels: {}, value: 0, atMs }],
    },
  ]);
}

export function cadvisorMetrics(usages: NodeUsage, stats: StatsService): string {
  const { atMs, machine, containers } = usages;
  const traffic = (name: string, help: string, value: (one: NetworkInterfaceUsage) => number): Metric => {
    const samples = podUsages(usages).flatMap(({ pod, containers: [first] }) =>
      (first?.interfaces ?? []).map((one) => ({
        labels: { namespace: pod.namespace, pod: pod.name, interface: one.name },
        value: value(one),
        atMs,
      })),
    );
    return { name, help, type: 'counter', samples };
  };
  const gauge = (name: string, help: string, value: (usage: ContainerUsage) => number): Metric => {
    const samples = containers.map((usage) => ({ labels: identityOf(usage), value: value(usage), atMs: usage.atMs }));
    return { name, help, type: 'gauge', samples };
  };
  return formatExposition([
    {
      name: 'container_cpu_usage_seconds_total',
      help: 'Cumulative CPU time consumed in seconds',
      type: 'counter',
      samples: containers.map((usage) => ({
        labels: { ...identityOf(usage), cpu: 'total' },
        value: cpuSeconds(usage),
        atMs: usage.atMs,
      })),
    },
    gauge(
      'container_last_seen',
      'Last time the container was seen, since the Unix epoch in seconds',
      (usage) => usage.atMs / 1_000,
    ),
    gauge('container_memory_rss', 'Anonymous and mapped memory, bytes', ({ rssBytes }) => rssBytes),
    gauge('container_memory_working_set_bytes', 'Current working set in bytes', workingSetBytes),
    traffic('container_network_receive_bytes_total', 'Cumulative count of bytes received', (one) => one.rx_bytes.value),
    traffic('container_network_receive_errors_total', 'Errors while receiving', (one) => one.rx_errors.value),
    traffic(
      'container_network_transmit_bytes_total',
      'Cumulative count of bytes transmitted',
      (one) => one.tx_bytes.value,
    ),
    traffic('container_network_transmit_errors_total', 'Errors while sending', (one) => one.tx_errors.value),
    traffic('container_network_receive_packets_total', 'Packets received', (one) => one.rx_packets.value),
    traffic(
      'container_network_receive_packets_dropped_total',
      'Packets dropped while receiving',
      (one) => one.rx_dropped.value,
    ),
    traffic('container_network_transmit_packets_total', 'Packets transmitted', (one) => one.tx_packets.value),
    traffic(
      'container_network_transmit_packets_dropped_total',
      'Packets dropped while sending',
      (one) => one.tx_dropped.value,
    ),
    ...cgroupMetrics(
      containers.map((usage) => ({ id: usage.id, labels: identityOf(usage) })),
      stats,
    ),
    gauge('container_processes', 'Processes of the container', ({ processes }) => processes),
    gauge('container_start_time_seconds', 'Start time of the container since the Unix epoch in seconds', startSeconds),
    {
      name: 'machine_cpu_cores',
      help: 'Number of logical CPU cores',
      type: 'gauge',
      samples: [{ labels: {}, value: availableParallelism(), atMs }],
    },
    {
      name: 'machine_memory_bytes',
      help: 'Amount of memory installed on the machine in bytes',
      type: 'gauge',
      samples: [{ labels: {}, value: machine.memory.capacity, atMs }],
    },
  ]);
}

function namesOf({ name, pod }: ContainerUsage): Record<string, string> {
  return { container: name, namespace: pod.namespace, pod: pod.name };
}

/**
 * Returns the labels that identify a container in cAdvisor metrics. In cAdvisor, `id` is the cgroup path. The container
 * ID works as well, because consumers use that label only to distinguish containers.
 */
function identityOf(usage: ContainerUsage): Record<string, string> {
  return { ...namesOf(usage), id: `/${usage.id}`, image: usage.image, name: usage.id };
}

function cpuSeconds({ cpuNs }: ContainerUsage): number {
  return Number(cpuNs) / 1e9;
}

function workingSetBytes(usage: ContainerUsage): number {
  return usage.workingSetBytes;
}

function startSeconds({ startedAtMs }: ContainerUsage): number {
  return startedAtMs / 1_000;
}
