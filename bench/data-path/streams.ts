/**
 * Measures bulk transfers on a laptop cluster and on a multi-machine cluster. `kubectl port-forward` and the pull of a
 * 1 GB image are compared with upstream Kubernetes on containerd. A pod's download through each egress provider (such
 * as slirp4netns or pasta) is compared with the same download by its host. The compared setups run in alternating
 * rounds. `SITES=laptop` or `SITES=machines` measures only that cluster, and `PARTS=port-forward,pull,egress` only the
 * named parts.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Teardown } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
import { missingTools } from '#support/tools.js';
import type { Commands } from '#support/hosts/commands.js';
import { type Hosts, hostsMissing, openHosts } from '#support/hosts/hosts.js';
import { segments } from '#support/hosts/network.js';
import { kubernetesProgram, skipWithout } from '#support/programs.js';
import type { Benchmark, BenchmarkContext } from '../benchmark.ts';
import { Samples } from '../samples.ts';
import { type Cluster, openKubernetes } from './kubernetes.ts';
import { manifestType, writeLargeImages } from './large-images.ts';
import { type Endpoint, measureDownload, measureRequestRate, measureUpload, untilServes } from './load.ts';
import { nginxConfig } from './nginx.ts';
import { type Site, localRegistry, openLaptop, openMachines, podPort } from './site.ts';

/** The phase durations and the image size when the benchmark runs at full scale. */
const seconds = { warmUp: 10, round: 4 };
const imageBytes = 1e9;
const ports = { forwarded: 7082, outside: 7083 };

/**
 * Maps each egress provider, which carries the pods' outbound traffic, to shell patterns for the files that must be
 * missing for `flotilla up` to choose that provider. Only the built-in proxy needs Perl's module `Socket`.
 */
const providers = {
  slirp4netns: [],
  pasta: ['/usr/bin/slirp4netns', '/usr/lib/*/perl-base/Socket.pm'],
  'the built-in proxy': ['/usr/bin/slirp4netns'],
} as const;

interface Context extends BenchmarkContext {
  readonly samples: Samples;
}

const isChosen = (variable: 'SITES' | 'PARTS', name: string): boolean => process.env[variable]?.includes(name) ?? true;

export const benchmark: Benchmark = {
  runs: 3,
  async run(given) {
    const missing =
      hostsMissing() ||
      missingTools('nginx', 'wrk', 'curl', 'etcd', 'containerd', 'slirp4netns', 'pasta') ||
      skipWithout('kubernetes');
    if (missing !== false) {
      given.say(`left out: ${missing}`);
      return [];
    }
    const context = { ...given, samples: new Samples() };
    if (isChosen('PARTS', 'port-forward') || isChosen('PARTS', 'pull'))
      await withScope((scope) => compareWithKubernetes(scope, context));
    if (isChosen('PARTS', 'egress')) await measureAllEgress(context);
    return context.samples.rows();
  },
};

async function compareWithKubernetes(scope: Teardown, context: Context): Promise<void> {
  const { runs, scale = 1 } = context;
  const sites = Object.entries({ laptop: openLaptop, machines: openMachines }).filter(([name]) =>
    isChosen('SITES', name),
  );
  const images = mkdtempSync(join(tmpdir(), 'flotilla-large-images-'));
  scope.teardown(() => rmSync(images, { recursive: true, force: true }));
  if (isChosen('PARTS', 'pull'))
    await writeLargeImages(images, { count: runs * sites.length, bytes: imageBytes * scale });
  const kubernetes = await openKubernetes(scope);
  await startServers(kubernetes, images);
  for (const [index, [, open]] of sites.entries()) {
    await withScope(async (inner) => {
      const site = await open(await openHosts(inner));
      await startServers(site, images);
      if (isChosen('PARTS', 'port-forward')) await comparePortForward(site, kubernetes, context);
      if (isChosen('PARTS', 'pull')) await comparePulls(site, kubernetes, { ...context, firstTag: index * runs });
    });
  }
}

const kubectlArgv = ({ kubeconfig }: Cluster): string[] => [kubernetesProgram('kubectl'), `--kubeconfig=${kubeconfig}`];

/** Starts an nginx that ends with its host. It keeps its own files in `directory`. */
function startNginx(host: Commands, { directory, server }: Readonly<Record<'directory' | 'server', string>>): void {
  mkdirSync(directory);
  writeFileSync(`${directory}/nginx.conf`, nginxConfig(directory, `sendfile on; server { ${server} }`));
  host.start(['nginx', '-e', 'stderr', '-c', `${directory}/nginx.conf`]);
}

/** Starts `kubectl port-forward` on the API server's host, and a registry with the `images` on the node. */
async function startServers(cluster: Cluster, images: string): Promise<void> {
  startNginx(cluster.node.host, {
    directory: `${cluster.directory}/registry`,
    server: `listen ${localRegistry}; root ${images};
      location = /v2/ { return 200; } location /v2/large/manifests/ { default_type ${manifestType}; }`,
  });
  await cluster.kubectl('wait', 'pod/web', '--for=condition=Ready', '--timeout=180s');
  // Restart kubectl in a loop. It exits if the pod refuses a connection, which happens until the pod's nginx is
  // listening.
  const forward = [...kubectlArgv(cluster), 'port-forward', 'web', `${ports.forwarded}:${podPort}`];
  cluster.host.start(['sh', '-c', 'while :; do "$@"; sleep 1; done', 'sh', ...forward]);
  await untilServes(forwardedPortOf(cluster));
}

function forwardedPortOf({ host }: Cluster): Endpoint {
  return { from: { commands: host, enter: [] }, url: `http://127.0.0.1:${ports.forwarded}` };
}

async function comparePortForward(site: Site, kubernetes: Cluster, context: Context): Promise<void> {
  const { runs, scale = 1, say, samples } = context;
  const name = `${site.name}: kubectl port-forward`;
  const goal = { of: 'ratio', is: 'at least', bound: 1 } as const;
  const sides = [
    ['flotilla', forwardedPortOf(site)],
    ['kubernetes', forwardedPortOf(kubernetes)],
  ] as const;
  for (const [, endpoint] of sides) await measureRequestRate(endpoint, seconds.warmUp * scale);
  for (let run = 0; run < runs; run++) {
    for (const [side, endpoint] of sides) {
      await untilServes(endpoint);
      const download = await measureDownload(endpoint);
      const upload = await measureUpload(endpoint, `${site.directory}/large`);
      const rate = await measureRequestRate(endpoint, seconds.round * scale);
      samples.add({ name: `${name}, requests of 1 KiB`, side, unit: '/s', goal }, rate);
      samples.add({ name: `${name}, one download`, side, unit: 'MB/s', goal }, download);
      samples.add({ name: `${name}, one upload`, side, unit: 'MB/s', goal }, upload);
      say(`${name}, ${side}: ${rate.toFixed(0)}/s, ${download.toFixed(0)} MB/s down, ${upload.toFixed(0)} MB/s up`);
    }
  }
}

async function comparePulls(site: Site, kubernetes: Cluster, context: Context & { firstTag: number }): Promise<void> {
  const { runs, firstTag, scale = 1, say, samples } = context;
  const name = `${site.name}: pulling and unpacking an image of ${(imageBytes * scale) / 1e9} GB`;
  const sides = [
    ['flotilla', site],
    ['containerd', kubernetes],
  ] as const;
  for (let tag = firstTag; tag < firstTag + runs; tag++) {
    for (const [side, cluster] of sides) {
      const taken = await measurePull(cluster, tag);
      samples.add({ name, side, unit: 's', goal: { of: 'ratio', is: 'at most', bound: 1 } }, taken);
      say(`${name}, ${side}: ${taken.toFixed(1)} s`);
    }
  }
}

/** Creates a pod with a new image, and returns the seconds that the kubelet reports in the Event `Pulled`. */
async function measurePull(cluster: Cluster, tag: number): Promise<number> {
  const { kubectl, node } = cluster;
  const name = `pull-${tag}`;
  const containers = [{ name, image: `${localRegistry}/large:${tag}`, command: ['/absent'] }];
  const spec = { nodeName: node.name, restartPolicy: 'Never', containers };
  await kubectl.apply({ apiVersion: 'v1', kind: 'Pod', metadata: { name }, spec });
  const selector = `--field-selector=involvedObject.name=${name}`;
  const watch = cluster.host.start([...kubectlArgv(cluster), 'get', 'events', '--watch', selector]);
  const [line, minutes = '0', amount, unit] = await watch.printed(
    /Successfully pulled image \S+ in (?:(\d+)m(?!s))?([\d.]+)(m?s)|Failed to pull.*\n/,
  );
  await watch.stop();
  if (amount === undefined) throw new Error(line);
  // Flush the image files that containerd left in the page cache, so that their writeback does not slow down the next
  // round.
  await node.host.sh('sync -f /var/lib');
  return 60 * Number(minutes) + Number(amount) / (unit === 'ms' ? 1000 : 1);
}

async function measureAllEgress(context: Context): Promise<void> {
  for (const [provider, hidden] of isChosen('SITES', 'laptop') ? Object.entries(providers) : []) {
    await withScope(async (scope) => {
      const hosts = await openHosts(scope);
      const site = await openLaptop(hosts, hidden);
      // Check that the intended egress provider is in use. `flotilla up` falls back to the next provider if one does
      // not work, and the results would then carry the wrong name.
      const running = await site.host.sh('cat /proc/[0-9]*/comm 2>/dev/null || true');
      const found = /^(?:slirp4netns|pasta|passt)/m.exec(running)?.[0].replace('passt', 'pasta');
      if ((found ?? 'the built-in proxy') !== provider) throw new Error(`the cluster does not use ${provider}`);
      await measureEgress(site, { ...context, hosts, provider });
    });
  }
  if (!isChosen('SITES', 'machines')) return;
  await withScope(async (scope) => {
    const hosts = await openHosts(scope);
    await measureEgress(await openMachines(hosts), { ...context, hosts, provider: "the kernel's NAT" });
  });
}

async function measureEgress(site: Site, context: Context & { hosts: Hosts; provider: string }): Promise<void> {
  const { hosts, provider, runs, say, samples } = context;
  const server = `listen ${ports.outside}; root ${site.directory};`;
  startNginx(hosts.outside, { directory: `${site.directory}/outside`, server });
  const url = `http://${segments[0]}.1:${ports.outside}`;
  const name = `${site.name}: a pod's download through ${provider}`;
  const sides = [
    ['flotilla', { url, from: { commands: site.host, enter: [...kubectlArgv(site), 'exec', 'web', '--'] } }],
    ['direct', { url, from: { commands: site.node.host, enter: [] } }],
  ] as const;
  for (const [, endpoint] of sides) await untilServes(endpoint);
  for (let run = 0; run < runs; run++) {
    for (const [side, endpoint] of sides) {
      const speed = await measureDownload(endpoint);
      samples.add({ name, side, unit: 'MB/s' }, speed);
      say(`${name}, ${side}: ${speed.toFixed(0)} MB/s`);
    }
  }
}
