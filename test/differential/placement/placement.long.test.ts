/**
 * Gives the same generated nodes, devices, claims and gangs to Flotilla's scheduler and to kube-scheduler. They must agree
 * on whether a case can be placed, and every placement must pass the checker. `PLACEMENTS` sets the number of cases.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Kind, type KubeObject, builtinKinds, pods, resourceClaims } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { seed, sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type Maker, controlPlaneMissing, startControlPlane } from '../../support/control-plane/control-plane.ts';
import { skipWithout } from '../../support/programs.ts';
import { type Case, drawCase, podsOf, settingOf } from './cases.ts';
import { type Outcome, findProblems } from './checker.ts';

const count = Number(process.env['PLACEMENTS'] ?? sized({ small: 50, full: 1000 }));
const batchSize = 50;
/** How long a scheduler may take to place a case that the other has placed. Its caches may lag at its first attempt. */
const graceMs = 20_000;

const gates = '--feature-gates=GenericWorkload=true,TopologyAwareWorkloadScheduling=true';
const flags = {
  real: {
    apiserver: [gates, '--runtime-config=scheduling.k8s.io/v1beta1=true'],
    scheduler: [gates, '--leader-elect=false', '--kube-api-qps=5000', '--kube-api-burst=5000'],
  },
  flotilla: { scheduler: ['--leader-elect=false'] },
};

const resourceOf = (client: ApiClient, object: KubeObject) => client.resource(builtinKinds.byType(object) as Kind);

async function create(client: ApiClient, objects: readonly KubeObject[]): Promise<void> {
  for (const object of objects) {
    const created = await resourceOf(client, object).create(object);
    if (object.kind === 'ResourceClaim' && 'status' in object)
      await resourceOf(client, object).updateStatus({ ...created, status: object.status } as KubeObject);
  }
}

/** Returns the outcome of a case once each pod is bound or reported as unschedulable. */
async function outcomeOf(client: ApiClient, { name: namespace }: Case): Promise<Outcome> {
  let found: Outcome['pods'] = [];
  const isDecided = async (): Promise<boolean> => {
    found = (await client.resource(pods).list({ namespace })).items;
    return found.every(({ status }) => status?.conditions?.some(({ type }) => type === 'PodScheduled'));
  };
  await until(`the pods of ${namespace} are attempted`, isDecided, { pauseMs: 500 });
  return { pods: found, claims: (await client.resource(resourceClaims).list({ namespace })).items };
}

const isPlaced = (outcome: Outcome): boolean => outcome.pods.some(({ spec }) => spec.nodeName);

t.test(
  "Flotilla's scheduler places the same pods and gangs as kube-scheduler",
  { skip: controlPlaneMissing() || skipWithout('upstream') },
  async (t) => {
    const start = async (maker: Maker): Promise<ApiClient> =>
      (await startControlPlane(t, { store: maker, apiserver: maker, scheduler: maker, flags: flags[maker] })).api;
    const clients = await Promise.all([start('real'), start('flotilla')]);
    const onBoth = <T>(run: (client: ApiClient) => Promise<T>) => Promise.all([run(clients[0]), run(clients[1])]);
    let placed = 0;
    const judge = async (one: Case): Promise<void> => {
      for (const endMs = performance.now() + graceMs; ;) {
        const [real, ours] = await onBoth((client) => outcomeOf(client, one));
        const verdicts = [real, ours].map((outcome) => ({
          isPlaced: isPlaced(outcome),
          problems: findProblems(one, outcome),
        }));
        const messages = [real, ours].map((outcome) => outcome.pods[0]?.status?.conditions?.[0]?.message);
        // kube-scheduler gives no verdict if one node's pool is incomplete, whereas ours goes on to the other nodes.
        const hasAborted = /asks for all devices, but resource pool \S+ is currently being updated/.test(
          messages[0] ?? '',
        );
        const expected = [real, hasAborted ? ours : real].map((outcome) => ({
          isPlaced: isPlaced(outcome),
          problems: [],
        }));
        if (JSON.stringify(verdicts) !== JSON.stringify(expected) && performance.now() < endMs) {
          await sleep(1000);
          continue;
        }
        if (isPlaced(ours) && hasAborted) t.comment(`${one.name} differs: kube-scheduler aborted its attempt`);
        placed += Number(isPlaced(real));
        return void t.strictSame(verdicts, expected, one.name, { messages, case: JSON.stringify(one) });
      }
    };
    for (let first = 0; first < count; first += batchSize) {
      const cases = Array.from({ length: Math.min(batchSize, count - first) }, (_, i) =>
        drawCase(seed * 10_000 + first + i),
      );
      for (const objectsOf of [settingOf, podsOf])
        await onBoth((client) => Promise.all(cases.map((one) => create(client, objectsOf(one)))));
      await Promise.all(cases.map(judge));
      // Waiting pods would be attempted again for each later node, and old nodes and slices slow down every attempt.
      const outdated = cases.flatMap((one) => [
        ...podsOf(one),
        ...settingOf(one).filter(
          ({ kind }) => !['Namespace', 'ServiceAccount', 'ResourceClaim', 'PodGroup'].includes(kind),
        ),
      ]);
      await onBoth(async (client) => {
        for (const object of outdated)
          await resourceOf(client, object).delete(object.metadata, { gracePeriodSeconds: 0 });
      });
    }
    t.ok(
      placed > count / 5 && placed < count - count / 10,
      `${placed} of ${count} cases were placed, so both verdicts were compared`,
    );
  },
);
