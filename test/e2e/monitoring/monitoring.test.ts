/**
 * Tests that Prometheus can scrape every Flotilla component in the same way as its Kubernetes counterpart. With
 * `SIZE=full`, the pods use the sandbox runtime and a real Prometheus scrapes the cluster too.
 */
import { readFileSync } from 'node:fs';
import { jobs, pods } from '@flotilla/api';
import { fullSizeOnly, sized } from '@flotilla/base/test/support/test-run';
import { isRoot } from '@flotilla/runtime/test/support/other-users';
import t from 'tap';
import { skipWithout } from '../../support/programs.ts';
import { adminClient, kubectlOutput, pollApi } from '../../support/objects.ts';
import { missingTools } from '../../support/tools.ts';
import { testPrometheus } from './prometheus.ts';
import { scrape, startMonitored } from './targets.ts';

const facts = readFileSync(new URL('../../../test/e2e/monitoring/metrics.tsv', import.meta.url), 'utf8')
  .split('\n')
  .filter((line) => /^\w/.test(line))
  .map((line) => {
    const [component = '', path = '', name = '', type = '', labels = '', buckets = ''] = line.split('\t');
    return { component, path, name, shape: { type, labels, buckets } };
  });

/** Matches the metrics that nothing in this test increments. They may have a `# TYPE` line but no series. */
const mayBeEmpty =
  /^(apiserver_requested_deprecated_apis|workqueue_retries_total|kubeproxy_network_programming_duration_seconds)$/;

/**
 * Extracts a metric's type, label names and buckets from a /metrics page, in the format of metrics.tsv. If the metric
 * has no series, only the type is returned.
 */
function shapeOf(page: string, name: string) {
  const [, type] = new RegExp(`^# TYPE ${name} (\\w+)$`, 'm').exec(page) ?? [];
  const series = page.match(new RegExp(`^${name}(_bucket|_sum|_count)?[{ ].*`, 'gm')) ?? [];
  const pairs = series.flatMap((line) => [...line.matchAll(/[{,](\w+)="([^"]*)"/g)]);
  const labels = new Set(pairs.map(([, label = '']) => label).filter((label) => label !== 'le'));
  const buckets = new Set(pairs.filter(([, label]) => label === 'le').map(([, , bound]) => bound));
  if (series.length === 0) return { type };
  return { type, labels: [...labels].toSorted().join(',') || '-', buckets: [...buckets].join(' ') || '-' };
}

t.test(
  'every component serves Kubernetes-compatible metrics and health checks',
  { skip: missingTools('kubectl') },
  async (t) => {
    const monitored = await startMonitored(t, sized({ small: 'process', full: 'sandbox' }));
    const { cluster, targets } = monitored;
    const client = await adminClient(cluster);
    await pollApi('one Job is complete and the other runs', async () => {
      const { status } = await client.resource(jobs).get({ namespace: 'default', name: 'short' });
      const { items } = await client.resource(pods).list({ fieldSelector: 'status.phase=Running' });
      return status?.completionTime !== undefined && items.length > 0;
    });

    await t.test(
      'the metrics endpoints of all components require an authorized user, and /healthz requires no credential',
      async (t) => {
        const stranger = (await kubectlOutput(cluster, 'create', 'token', 'default')).trim();
        for (const component of Object.keys(targets)) {
          const codeOf = async (path: string, token: string) =>
            (await scrape(monitored, { component, path, token })).code;
          for (const path of ['/metrics', '/metrics/slis']) {
            const codes = [await codeOf(path, ''), await codeOf(path, 'forged'), await codeOf(path, stranger)];
            t.same(codes, [component === 'kubelet' ? 401 : 403, 401, 403], `${component} ${path}`);
          }
          if (component !== 'kubelet') t.equal(await codeOf('/healthz', ''), 200, `${component} /healthz`);
        }
      },
    );

    await t.test('every component reports the results of its health checks at /metrics/slis', async (t) => {
      await kubectlOutput(cluster, 'get', '--raw', '/api/v1/nodes/node-1/proxy/healthz');
      for (const component of Object.keys(targets)) {
        const { body } = await scrape(monitored, { component, path: '/metrics/slis' });
        t.match(body, 'kubernetes_healthcheck{name="ping",type="healthz"} 1', component);
      }
    });

    await t.test(
      'the metrics of all components have the same names, types, labels and buckets as in Kubernetes',
      async (t) => {
        const pages = new Map<string, string>();
        for (const { component, path, name, shape } of facts) {
          const page = pages.get(component + path) ?? (await scrape(monitored, { component, path })).body;
          pages.set(component + path, page);
          const found = shapeOf(page, name);
          const isExcused = mayBeEmpty.test(name) && found.labels === undefined;
          t.strictSame(found, isExcused ? { type: shape.type } : shape, `${component} ${path} ${name}`);
        }
        const apiServer = pages.get('apiserver/metrics');
        t.match(apiServer, /^apiserver_storage_objects\{resource="jobs.batch"\} 2$/m);
        t.match(
          apiServer,
          /^apiserver_request_total\{verb="POST",[^}]*resource="pods",subresource="binding".*"201"\} 2$/m,
        );
        t.match(apiServer, /^workqueue_adds_total\{name="crd_naming_condition_controller"\} [1-9]/m);
        t.match(pages.get('kubelet/metrics'), /^kubelet_pleg_relist_duration_seconds_count [1-9]/m);
        t.match(pages.get('controllers/metrics'), /^job_controller_jobs_finished_total\{.*result="succeeded".*\} 1$/m);
        t.match(
          pages.get('controllers/metrics'),
          /^job_controller_job_pods_finished_total\{.*result="succeeded"\} 1$/m,
        );
        t.match(pages.get('scheduler/metrics'), 'leader_election_master_status{name="kube-scheduler"} 1');
      },
    );

    await t.test(
      'a real Prometheus scrapes all components, and rules modeled on kube-prometheus return results',
      { skip: fullSizeOnly.skip || skipWithout('add-ons') },
      (t) => testPrometheus(t, monitored),
    );
  },
);

const skip = fullSizeOnly.skip || missingTools('kubectl') || skipWithout('add-ons') || (!isRoot && 'needs root');
t.test(
  'when pods run in cgroups, Prometheus also collects their CPU throttling and block I/O metrics',
  { skip },
  async (t) => {
    const monitored = await startMonitored(t, 'sandbox of root');
    for (const component of Object.keys(monitored.targets)) await scrape(monitored, { component, path: '/healthz' });
    await kubectlOutput(monitored.cluster, 'get', '--raw', '/api/v1/nodes/node-1/proxy/healthz');
    await testPrometheus(t, monitored);
  },
);
