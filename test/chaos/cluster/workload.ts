/**
 * The workload that runs on the cluster throughout a chaos run: the API writers, the Deployment `web` behind a
 * LoadBalancer under HTTP load, the StatefulSet `db` with volumes, the StatefulSet `free`, whose pods have no volume
 * that ties them to a machine, and the PostgreSQL StatefulSet `pg`.
 */
import { type Node, type Pod, isTerminating, nodes, pods } from '@flotilla/api';
import { type Randomness, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { type HttpLoad, startHttpLoad } from '../../e2e/machines/http-load.ts';
import { isReady, describeMembers } from '../../e2e/machines/machines.ts';
import { kubectlOn, namespace, readyPods, webObjects } from '../../e2e/machines/web-workload.ts';
import type { Teardown } from '../../support/cluster.ts';
import { writePostgresArchive } from '../../e2e/workloads/postgres.ts';
import { busyboxImage } from '../../support/hosts/containers.ts';
import { Database } from './database.ts';
import { type ChaosMachine, type Fleet, behindNat, machineNames, serverNames } from './fleet.ts';
import { duplicates, instanceCommand, runningInstances } from './instances.ts';
import { pick } from './plan.ts';
import { type Writers, startWriters } from './writers.ts';

const replicas = { web: machineNames.length, db: 3, free: 3, pg: 1 };
const dbPods = Array.from({ length: replicas.db }, (_, ordinal) => `db-${ordinal}`);

/**
 * The cluster counts as converged only if it has acknowledged writes, and failed no request, for this many
 * milliseconds.
 */
const calmMs = 2_000;

export class Workload {
  readonly writers: Writers;
  readonly load: HttpLoad;
  readonly database: Database;
  readonly #fleet: Fleet;
  readonly #duplicates = new Set<string>();
  /** The lines that every pod of the StatefulSet `db` has synced to its volume so far. */
  readonly #lines: string[] = [];

  static async start(t: Teardown, fleet: Fleet): Promise<Workload> {
    const first = fleet.machine('a');
    await loadImage(fleet, first);
    const database = new Database(fleet);
    const sets = [statefulSet('db'), statefulSet('free'), database.manifest()];
    await kubectlOn(first.host).apply(...webObjects(machineNames), ...sets);
    return new Workload(t, fleet, await startWriters(t, fleet), database);
  }

  private constructor(t: Teardown, fleet: Fleet, writers: Writers, database: Database) {
    this.database = database;
    this.#fleet = fleet;
    this.writers = writers;
    this.load = startHttpLoad(fleet.hosts, {
      addresses: fleet.machines.flatMap(({ name, host }) => (name === behindNat ? [] : host.address)),
      intervalMs: 400,
    });
    const timer = setInterval(
      () => duplicates(runningInstances(fleet)).forEach((line) => this.#duplicates.add(line)),
      250,
    );
    t.teardown(async () => {
      clearInterval(timer);
      await this.load.stop();
    });
  }

  /**
   * Tries to gracefully delete one pod each of `db`, `free` and `web`, through every API server. Failures are ignored,
   * because during an outage no server may be able to delete.
   */
  async deletePods(random: Randomness): Promise<void> {
    const names = [pick(random, dbPods), `free-${Math.floor(random.next() * replicas.free)}`];
    const attempt = async (server: ChaosMachine): Promise<void> => {
      const client = this.#fleet.apiOf(server).resource(pods);
      const signal = timeoutSignal(5_000);
      const { items } = await client.list({ namespace, signal });
      const victims = items.filter(
        ({ metadata }, index) => names.includes(metadata.name) || index === items.length - 1,
      );
      for (const { metadata } of victims)
        await client.delete(metadata, { preconditions: { uid: metadata.uid ?? '' } }, { signal });
    };
    await Promise.allSettled(this.#fleet.servers.map(attempt));
  }

  /** True if a request has failed, or a writer has had no write acknowledged, in the last few seconds. */
  isFailing(): boolean {
    const sinceMs = performance.now() - 2 * calmMs;
    return this.load.failures.some(({ atMs }) => atMs > sinceMs) || this.writers.stalledSince(sinceMs).length > 0;
  }

  /** Returns one line for each pod that was seen running twice at the same time. */
  duplicates(): readonly string[] {
    return [...this.#duplicates];
  }

  /**
   * Returns a violation for each volume of `db` whose content differs from what was written to it. Also appends `line`
   * to each volume, for the next check.
   */
  async lostData(line: string): Promise<readonly string[]> {
    const kubectl = kubectlOn(this.#fleet.machine('a').host);
    const expected = this.#lines.join('\n');
    const script = 'touch /data/lines; cat /data/lines; echo "$0" >>/data/lines; sync /data/lines /data';
    const found = await Promise.all(dbPods.map((pod) => kubectl('exec', pod, '--', 'sh', '-ec', script, line)));
    this.#lines.push(line);
    return found.flatMap((text, ordinal) =>
      text === expected ? [] : [`db-${ordinal} has ${JSON.stringify(text)}, not ${JSON.stringify(expected)}`],
    );
  }

  /**
   * Returns the problems that remain since the faults were repaired at `healedMs`. An empty list means that the cluster
   * has converged.
   */
  async unsettled(healedMs: number): Promise<readonly string[]> {
    const calmSinceMs = performance.now() - calmMs;
    const problems = [
      ...(calmSinceMs < healedMs ? ['the faults have only just ended'] : []),
      ...this.writers.stalledSince(calmSinceMs).map((writer) => `no write of ${writer} is acknowledged`),
      ...this.load.failures
        .filter(({ atMs }) => atMs > calmSinceMs - calmMs)
        .map(({ address, reason }) => `a request to ${address} failed: ${reason}`),
    ];
    try {
      problems.push(...(await this.#unsettledObjects()));
      if (problems.length > 0) return problems;
      const members = (await describeMembers(this.#fleet.machine('a'))).join();
      return members === serverNames.map((name) => `${name} voter`).join() ? [] : [`the members are ${members}`];
    } catch (error) {
      return [...problems, errorMessageOf(error)];
    }
  }

  async #unsettledObjects(): Promise<readonly string[]> {
    const api = this.#fleet.apiOf(this.#fleet.machine('a'));
    const signal = timeoutSignal(5_000);
    const [all, { items: allNodes }] = await Promise.all([
      api.resource(pods).list({ namespace, signal }),
      api.resource(nodes).list({ signal }),
    ]);
    const problems = machineNames.flatMap((name) =>
      nodeProblems(
        name,
        allNodes.find(({ metadata }) => metadata.name === name),
      ),
    );
    for (const [app, count] of Object.entries(replicas)) {
      // Ignore evicted pods, because an evicted pod of a Deployment remains in phase Failed, as in Kubernetes.
      const own = all.items.filter((pod) => pod.metadata.labels?.['app'] === app && pod.status?.reason !== 'Evicted');
      const ready = await readyPods(api, app);
      if (own.length !== count || ready.length !== count)
        problems.push(`${app} has ${ready.length} of ${count} pods ready: ${own.map(podText).join(', ')}`);
    }
    const stateful = all.items.filter(({ metadata }) => metadata.labels?.['app'] !== 'web');
    const wanted = stateful
      .map(({ metadata, spec }) => `${metadata.name} on ${spec.nodeName}`)
      .toSorted()
      .join(', ');
    const running = runningInstances(this.#fleet)
      .map(({ pod, machine }) => `${pod} on ${machine}`)
      .toSorted()
      .join(', ');
    return running === wanted ? problems : [...problems, `the API has ${wanted}; the machines run ${running}`];
  }
}

/**
 * Loads the workload's images into the cluster. This is also needed after a restore, because a single-file backup
 * contains no images.
 */
export async function loadImage({ hosts }: Fleet, server: ChaosMachine): Promise<void> {
  await server.run(['image', 'load', await hosts.busyboxArchive()]);
  await server.run(['image', 'load', await writePostgresArchive(hosts.directory)]);
}

function statefulSet(name: 'db' | 'free'): object {
  const env = [{ name: 'POD', valueFrom: { fieldRef: { fieldPath: 'metadata.name' } } }];
  const claim = {
    metadata: { name: 'data' },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } },
  };
  const volumeMounts = name === 'db' ? [{ name: 'data', mountPath: '/data' }] : [];
  const containers = [{ name, image: busyboxImage, command: instanceCommand, env, volumeMounts }];
  const metadata = { labels: { app: name } };
  // The grace period must not be 0, because that would be a forced deletion, which gives up the StatefulSet's guarantee
  // of at most one running instance per pod.
  const template = { metadata, spec: { containers, terminationGracePeriodSeconds: 2 } };
  const set = {
    replicas: replicas[name],
    podManagementPolicy: 'Parallel',
    selector: { matchLabels: metadata.labels },
    template,
  };
  return {
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: { name },
    spec: { ...set, volumeClaimTemplates: name === 'db' ? [claim] : [] },
  };
}

function nodeProblems(name: string, node: Node | undefined): readonly string[] {
  if (!node || !isReady(node)) return [`node ${name} is ${node ? 'not Ready' : 'missing'}`];
  return (node.spec?.taints ?? []).map(({ key }) => `node ${name} has the taint ${key}`);
}

function podText(pod: Pod): string {
  const state = isTerminating(pod)
    ? 'Terminating'
    : (pod.status?.containerStatuses?.[0]?.state?.waiting?.reason ?? pod.status?.phase);
  return `${pod.metadata.name} ${state} on ${pod.spec.nodeName}`;
}
