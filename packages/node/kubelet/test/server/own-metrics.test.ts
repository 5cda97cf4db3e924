/** Tests the kubelet's `/metrics`, `/metrics/probes` and `/configz` endpoints. */
import t from 'tap';
import type { Probe } from '@flotilla/api';
import { evictionSettings } from '@flotilla/kubelet';
import { isReady, main, openKubelet } from '../support/kubelet-bench.ts';

t.test('the kubelet serves its own metrics at /metrics and probe metrics at /metrics/probes', async (t) => {
  const bench = await openKubelet(t);
  const readinessProbe = { exec: { command: ['true'] }, timeoutSeconds: 60 } as Probe;
  const { metadata } = await bench.createPod('web', { containers: [main(['sleep', '3600'], { readinessProbe })] });
  await bench.podUntil('web', isReady);
  const { text } = await bench.get('/metrics');
  t.match(text, /^kubelet_node_name\{node="node-1"\} 1$/m);
  t.match(text, /^kubelet_running_pods 1$/m);
  t.match(text, /^kubelet_running_containers\{container_state="running"\} 1$/m);
  t.match(text, /^process_resident_memory_bytes \d+$/m);
  const labels = `container="main",namespace="default",pod="web",pod_uid="${metadata.uid}",probe_type="Readiness"`;
  t.match((await bench.get('/metrics/probes')).text, `prober_probe_total{${labels},result="successful"} `);
});

t.test('the kubelet serves /statusz and /flagz', async (t) => {
  const bench = await openKubelet(t);
  t.match((await bench.get('/statusz')).text, /^kubelet statusz.*Paths: \/configz \/flagz /su);
  t.match((await bench.get('/flagz')).text, /^kubelet flagz/u);
});

t.test(
  "the kubelet's /configz reports its settings under Kubernetes' field names, and contains no private key",
  async (t) => {
    const eviction = evictionSettings({
      'eviction-hard': ['memory.available<1Ki'],
      'eviction-soft': ['nodefs.available<0.007%'],
      'eviction-soft-grace-period': ['nodefs.available=2m'],
      'eviction-minimum-reclaim': [],
      'eviction-max-pod-grace-period': 0,
      'eviction-pressure-transition-period': '5m',
    });
    const bench = await openKubelet(t, { maxPods: 7, eviction });
    const { text } = await bench.get('/configz');
    const kubeletconfig = {
      maxPods: 7,
      nodeLeaseDurationSeconds: 40,
      authorization: { mode: 'AlwaysAllow' },
      evictionHard: { 'memory.available': '1024' },
      evictionSoft: { 'nodefs.available': '0.007%' },
      evictionSoftGracePeriod: { 'nodefs.available': '120s' },
    };
    t.has(JSON.parse(text), { kubeletconfig });
    t.notMatch(text, /BEGIN/);
  },
);

t.test('the kubelet counts each exit of a container once, by its exit code', async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('job', { restartPolicy: 'Never', containers: [main(['sh', '-c', 'exit 139'])] });
  await bench.podUntil('job', ({ status }) => status?.phase === 'Failed');
  const counted = 'kubelet_terminated_containers_total{container_type="container",exit_code="139",reason="Error"} 1\n';
  t.match((await bench.get('/metrics')).text, counted);
});

t.test('/runningpods/ lists what the runtime runs', async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('web', { containers: [main(['sleep', '3600'])] });
  await bench.podUntil('web', isReady);
  const items = [{ metadata: { name: 'web', namespace: 'default' }, spec: { containers: [{ name: 'main' }] } }];
  t.has(JSON.parse((await bench.get('/runningpods/')).text), { kind: 'PodList', items });
});
