/**
 * Runs a real Prometheus against a cluster. It uses the job names of kube-prometheus, and recording rules that select
 * and combine series in the same way as kube-prometheus' rules and dashboards.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import type { Test } from 'tap';
import { stringify } from 'yaml';
import { addOnProgram } from '../../support/programs.ts';
import { runScriptInPod, tryFetchText } from '../../support/objects.ts';
import { usedCgroupSeries, usedSeries } from './kube-prometheus.ts';
import { type Monitored, verifiable } from './targets.ts';

const jobNames: Readonly<Record<string, string>> = {
  apiserver: 'apiserver',
  scheduler: 'kube-scheduler',
  controllers: 'kube-controller-manager',
  kubelet: 'kubelet',
  proxy: 'kube-proxy',
  dns: 'coredns',
};

const sli = (suffix: string, selector: string): string =>
  `sum(rate(apiserver_request_sli_duration_seconds_${suffix}{job="apiserver",${selector},subresource!~"proxy|attach|log|exec|portforward"}[5m]))`;
const reads = 'verb=~"LIST|GET"';
const writes = 'verb=~"POST|PUT|PATCH|DELETE"';
const p99 = (metric: string, job: string): string =>
  `histogram_quantile(0.99, sum by (le) (rate(${metric}_bucket{job="${job}"}[5m]))) >= 0`;

/**
 * PromQL expressions, by rule name, that must each return a result. An expression returns nothing if a label or a
 * bucket differs from Kubernetes.
 */
const rules: Readonly<Record<string, string>> = {
  all_targets_up: 'min(up) == 1 and count(count by (job) (up)) == 6',
  one_version: 'count(count by (git_version) (kubernetes_build_info)) == 1 and count(kubernetes_build_info) == 6',
  fast_reads: `(${sli('bucket', `${reads},scope=~"resource|",le=~"1(\\\\.0)?"`)} + ${sli('bucket', `${reads},scope="cluster",le=~"30(\\\\.0)?"`)}) / ${sli('count', reads)} > 0`,
  fast_writes: `${sli('bucket', `${writes},le=~"1(\\\\.0)?"`)} / ${sli('count', writes)} > 0`,
  writes_by_resource: `sum by (code, resource) (rate(apiserver_request_total{job="apiserver",${writes},code=~"2.."}[5m])) > 0`,
  client_certificates_last:
    'histogram_quantile(0.01, sum by (le) (rate(apiserver_client_certificate_expiration_seconds_bucket[5m]))) > 604800',
  aggregated_apis_available: 'max by (name) (avg_over_time(aggregator_unavailable_apiservice[10m])) == 0',
  clients: 'count(sum by (job) (rate(rest_client_requests_total{code=~"2.."}[5m]))) == 5',
  scheduling: p99('scheduler_scheduling_attempt_duration_seconds', 'kube-scheduler'),
  scheduling_algorithm: p99('scheduler_scheduling_algorithm_duration_seconds', 'kube-scheduler'),
  work_queues: p99('workqueue_queue_duration_seconds', 'kube-controller-manager'),
  pod_workers: `histogram_quantile(0.99, sum by (instance, le) (rate(kubelet_pod_worker_duration_seconds_bucket{metrics_path="/metrics"}[5m]))) * on (instance) group_left (node) kubelet_node_name{metrics_path="/metrics"} < 60`,
  relists: p99('kubelet_pleg_relist_duration_seconds', 'kubelet'),
  relist_intervals: p99('kubelet_pleg_relist_interval_seconds', 'kubelet'),
  runtime_operations: p99('kubelet_runtime_operations_duration_seconds', 'kubelet'),
  kubelet_certificate: 'kubelet_certificate_manager_client_ttl_seconds > 604800',
  container_memory:
    'sum by (namespace, pod) (container_memory_working_set_bytes{metrics_path="/metrics/cadvisor",image!=""}) > 0',
  pod_packets: 'sum by (namespace, pod) (container_network_transmit_packets_total{metrics_path="/metrics/cadvisor"})',
  proxy_syncs: p99('kubeproxy_sync_proxy_rules_duration_seconds', 'kube-proxy'),
  dns_queries:
    'sum(coredns_dns_requests_total{type="A",proto="udp"}) > 0 and sum(coredns_dns_responses_total{rcode="NOERROR"}) > 0',
  health: 'count(count by (job) (kubernetes_healthcheck == 1)) == 6',
};

/**
 * A PromQL expression that checks the metric for disk writes. The metric must include the 1 MiB that the Job `long`
 * writes to its loop device.
 */
const diskWrites = 'container_fs_writes_bytes_total{device=~"/dev/loop.+"} >= 1048576';

function configOf({ targets, token, caFile }: Monitored, rulesFile: string): object {
  const scrapes = Object.entries(targets).flatMap(([component, address]) =>
    ['/metrics', '/metrics/slis', ...(component === 'kubelet' ? ['/metrics/cadvisor', '/metrics/probes'] : [])].map(
      (path) => ({
        job_name: component + path,
        scheme: 'https',
        metrics_path: path,
        authorization: { credentials: token },
        tls_config: { ca_file: caFile, insecure_skip_verify: !verifiable.has(component) },
        static_configs: [{ targets: [address], labels: { job: jobNames[component], metrics_path: path } }],
      }),
    ),
  );
  return {
    global: { scrape_interval: '4s', evaluation_interval: '2s' },
    rule_files: [rulesFile],
    scrape_configs: scrapes,
  };
}

export async function testPrometheus(t: Test, monitored: Monitored): Promise<void> {
  const { cluster, hasCgroups } = monitored;
  const [configFile, rulesFile] = [join(cluster.directory, 'prometheus.yaml'), join(cluster.directory, 'rules.yaml')];
  const series = [...usedSeries, ...(hasCgroups ? [...usedCgroupSeries, diskWrites] : [])];
  const counts = series.map((selector, index) => [`series_${index}`, `count(${selector})`] as const);
  const recorded = [...Object.entries(rules), ...counts].map(([name, expr]) => ({ record: `check:${name}`, expr }));
  writeFileSync(rulesFile, stringify({ groups: [{ name: 'checks', rules: recorded }] }));
  writeFileSync(configFile, stringify(configOf(monitored, rulesFile)));
  const address = `127.0.0.1:${await reservePort()}`;
  const flags = [`--config.file=${configFile}`, `--storage.tsdb.path=${join(cluster.directory, 'tsdb')}`];
  const prometheus = spawn(
    addOnProgram('prometheus'),
    [...flags, `--web.listen-address=${address}`, '--log.level=warn'],
    {
      stdio: ['ignore', 'ignore', 'inherit'],
    },
  );
  const exited = once(prometheus, 'exit');
  t.teardown(async () => {
    prometheus.kill('SIGKILL');
    await exited;
  });

  const withoutResult = async (): Promise<readonly string[]> => {
    const names = await tryFetchText(`http://${address}/api/v1/label/__name__/values`);
    return recorded.filter(({ record }) => !names.includes(`"${record}"`)).map(({ expr }) => expr);
  };
  let missing = await withoutResult();
  // Each round runs a pod and creates a Service, because `rate()` needs activity between two scrapes.
  let round = 0;
  const isComplete = async (): Promise<boolean> => {
    await runScriptInPod(cluster, `lookup-${round++}`, 'getent ahostsv4 kubernetes.default');
    await cluster.kubectl('expose', 'pod', `lookup-${round - 1}`, '--port=80');
    missing = await withoutResult();
    return missing.length === 0 || round === 12;
  };
  await until('every rule has a result', isComplete, { pauseMs: 3_000 });
  t.same(missing, [], 'every rule has a result');
}
