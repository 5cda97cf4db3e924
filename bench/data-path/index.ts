/**
 * Measures the throughput of application traffic to a pod, on a laptop cluster and on a multi-machine cluster. Each of
 * Flotilla's routes to the pod is compared, in alternating rounds, with a reference proxy (nginx or Traefik) in front
 * of the same pod. `SITES=laptop` or `SITES=machines` measures only that cluster.
 */
import { existsSync } from 'node:fs';
import { withScope } from '#support/scope.js';
import { missingTools } from '#support/tools.js';
import { hostsMissing, openHosts } from '#support/hosts/hosts.js';
import { addOnProgram } from '#support/programs.js';
import type { Benchmark, BenchmarkContext, Row } from '../benchmark.ts';
import { Samples } from '../samples.ts';
import { type Endpoint, measureDownload, measureRequestRate, untilServes } from './load.ts';
import { type Peers, startPeers } from './peers.ts';
import { type Site, openLaptop, openMachines, podPort } from './site.ts';
import { measureUnderLoad } from './under-load.ts';

const sites = { laptop: openLaptop, machines: openMachines };
/** The duration of each phase of the benchmark when it runs at full scale. */
const seconds = { warmUp: 10, round: 4, underLoad: 60 };

/** One of Flotilla's routes to the benchmark's pod, and the reference proxy (`peer`) that it is compared with. */
interface Comparison {
  readonly name: string;
  readonly ours: Endpoint;
  readonly peer: Endpoint;
  readonly peerName: Row['side'];
  /**
   * The goal: the minimum ratio of Flotilla's throughput to the reference proxy's, both in requests per second and in
   * MB/s.
   */
  readonly bound: number;
}

export const benchmark: Benchmark = {
  runs: 5,
  async run(context) {
    const traefikMissing = !existsSync(addOnProgram('traefik')) && 'Traefik is not installed: make bench installs it';
    const missing = hostsMissing() || missingTools('nginx', 'wrk', 'curl') || traefikMissing;
    if (missing !== false) {
      context.say(`left out: ${missing}`);
      return [];
    }
    const samples = new Samples();
    for (const [name, open] of Object.entries(sites)) {
      if (process.env['SITES']?.includes(name) === false) continue;
      await withScope(async (scope) => measureSite(await open(await openHosts(scope)), context, samples));
    }
    return samples.rows();
  },
};

async function measureSite(site: Site, context: BenchmarkContext, samples: Samples): Promise<void> {
  for (const comparison of listComparisons(site, startPeers(site))) await compare(comparison, context, samples);
  const ingress = { from: site.users, url: `http://${site.ingressAddress}` };
  await measureUnderLoad(site, ingress, seconds.underLoad * (context.scale ?? 1), samples);
}

function listComparisons(site: Site, peers: Peers): readonly Comparison[] {
  const { name, users: from, ingressAddress, loadBalancerAddress } = site;
  const ingress = { peerName: 'traefik', bound: 1 } as const;
  return [
    { name: `${name}: ingress`, ours: { from, url: `http://${ingressAddress}` }, peer: peers.traefik, ...ingress },
    {
      name: `${name}: ingress with TLS`,
      ours: { from, url: `https://${ingressAddress}` },
      peer: peers.traefikTls,
      ...ingress,
    },
    {
      name: `${name}: LoadBalancer`,
      ours: { from, url: `http://${loadBalancerAddress}:${podPort}` },
      peer: peers.nginx,
      peerName: 'nginx',
      bound: 0.8,
    },
  ];
}

async function compare(
  { name, ours, peer, peerName, bound }: Comparison,
  { runs, scale = 1, say }: BenchmarkContext,
  samples: Samples,
): Promise<void> {
  const sides = [
    { side: 'flotilla', endpoint: ours },
    { side: peerName, endpoint: peer },
  ] as const;
  for (const { endpoint } of sides) {
    await untilServes(endpoint);
    await measureRequestRate(endpoint, seconds.warmUp * scale);
  }
  const goal = { of: 'ratio', is: 'at least', bound } as const;
  for (let run = 0; run < runs; run++) {
    for (const { side, endpoint } of sides) {
      const rate = await measureRequestRate(endpoint, seconds.round * scale);
      const speed = await measureDownload(endpoint);
      samples.add({ name: `${name}, requests of 1 KiB`, side, unit: '/s', goal }, rate);
      samples.add({ name: `${name}, one download`, side, unit: 'MB/s', goal }, speed);
      say(`${name}, ${side}: ${rate.toFixed(0)} requests a second, ${speed.toFixed(0)} MB/s`);
    }
  }
}
