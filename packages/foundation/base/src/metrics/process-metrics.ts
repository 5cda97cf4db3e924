/** The standard Prometheus process metrics, computed at scrape time. */
import { readFileSync, readdirSync } from 'node:fs';
import { maxFileDescriptors } from '../file-descriptors.ts';
import { type Metric, buildGauge } from './exposition.ts';

interface ProcessMetric extends Omit<Metric, 'samples'> {
  read(): number;
}

const gauge = (name: string, help: string, read: () => number): ProcessMetric => ({ name, help, type: 'gauge', read });
const counter = (name: string, help: string, read: () => number): ProcessMetric => ({
  name,
  help,
  type: 'counter',
  read,
});

const startedSeconds = Math.round(performance.timeOrigin / 1000);
export const processStartTime = buildGauge(
  'process_start_time_seconds',
  'Start time of the process since unix epoch in seconds.',
  startedSeconds,
);

const portable = [
  gauge(processStartTime.name, processStartTime.help, () => startedSeconds),
  counter('process_cpu_seconds_total', 'Total user and system CPU time spent in seconds.', cpuSeconds),
  gauge('process_resident_memory_bytes', 'Resident memory size in bytes.', () => process.memoryUsage.rss()),
  gauge('nodejs_heap_size_used_bytes', 'Heap in use in bytes.', () => process.memoryUsage().heapUsed),
  gauge('nodejs_external_memory_bytes', 'Memory outside the heap in bytes.', () => process.memoryUsage().external),
];

const linux = [
  gauge('process_open_fds', 'Number of open file descriptors.', () => readdirSync('/proc/self/fd').length - 1),
  gauge('process_max_fds', 'Maximum number of open file descriptors.', maxFileDescriptors),
  gauge('process_virtual_memory_bytes', 'Virtual memory size in bytes.', virtualMemoryBytes),
  // Linux counts network bytes per network namespace, so these two metrics include the traffic of other processes.
  counter('process_network_receive_bytes_total', 'Bytes received over the network.', () => networkBytes('InOctets')),
  counter('process_network_transmit_bytes_total', 'Bytes sent over the network.', () => networkBytes('OutOctets')),
];

/** Returns the definitions of the process metrics that are available on this platform, without reading their values. */
function processReaders(): readonly ProcessMetric[] {
  return process.platform === 'linux' ? [...portable, ...linux] : portable;
}

export function processMetrics(): readonly Metric[] {
  return processReaders().map(({ name, help, type, read }) => ({ name, help, type, samples: [{ value: read() }] }));
}

/**
 * Builds the `kubernetes_build_info` metric, without the labels that are specific to Go.
 * @param gitVersion the Kubernetes version, such as `v1.36.0`
 */
export function buildInfo(gitVersion: string): Metric {
  const [major = '', minor = ''] = gitVersion.slice(1).split('.');
  const labels = { git_version: gitVersion, major, minor, platform: `${process.platform}/${process.arch}` };
  return buildGauge('kubernetes_build_info', 'Always 1; the labels name the version.', [{ labels, value: 1 }]);
}

function cpuSeconds(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1e6;
}

/**
 * Reads a byte counter from the `IpExt` section of /proc/self/net/netstat, which has a line of names followed by a line
 * of values.
 */
function networkBytes(name: 'InOctets' | 'OutOctets'): number {
  const lines = readFileSync('/proc/self/net/netstat', 'utf8').split('\n');
  const [names = [], values = []] = lines.filter((line) => line.startsWith('IpExt:')).map((line) => line.split(' '));
  return Number(values[names.indexOf(name)] ?? 0);
}

function virtualMemoryBytes(): number {
  const [, kibibytes = '0'] = /^VmSize:\s+(\d+) kB/m.exec(readFileSync('/proc/self/status', 'utf8')) ?? [];
  return Number(kibibytes) * 1024;
}
