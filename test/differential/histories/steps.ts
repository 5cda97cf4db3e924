/** The steps that histories consist of. Each step is an action of a user or of a kubelet. */
import { type KubeObject, type Pod, events, isFinished, isTerminating, nodes, pods, timestamp } from '@flotilla/api';
import { type ApiClient, type ResourceType, evictPod } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import type { Maker } from '../../support/control-plane/control-plane.ts';

export interface Scene {
  readonly maker: Maker;
  readonly client: ApiClient;
  readonly namespace: string;
  /** The objects of the history, sorted so that the pods of both control planes correspond by position. */
  readonly objects: readonly KubeObject[];
}

export interface Step {
  readonly title: string;
  /**
   * Performs the step on one control plane. If the API server rejects it, the error is compared like any other
   * response.
   */
  run(scene: Scene): Promise<unknown>;
}

export const policies = ['Background', 'Foreground', 'Orphan'] as const;

/** Annotations that keep a simulated pod in one stage of its life cycle for longer than any history runs. */
export const neverReady = { 'pod-ready.stage.kwok.x-k8s.io/delay': '24h' };
export const neverComplete = { 'pod-complete.stage.kwok.x-k8s.io/delay': '24h' };
export const neverGone = {
  'pod-delete.stage.kwok.x-k8s.io/delay': '24h',
  'pod-container-running-failed.stage.kwok.x-k8s.io/delay': '24h',
};

export const isPod = (object: KubeObject): object is Pod => object.kind === 'Pod';
export const isAnnotated = ({ metadata }: KubeObject, annotations: object): boolean =>
  Object.keys(annotations).every((key) => metadata.annotations?.[key] !== undefined);

const merge = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;

export function create(type: ResourceType, name: string, body: Record<string, object | string>): Step {
  const { group, version, kind, namespaced } = type;
  return {
    title: `create ${kind} ${name} ${JSON.stringify(body)}`,
    run: ({ client, namespace }) =>
      client.resource(type).create({
        apiVersion: group === '' ? version : `${group}/${version}`,
        kind,
        ...body,
        metadata: { ...(body['metadata'] as object), name, ...(namespaced && { namespace }) },
      }),
  };
}

export function patch(type: ResourceType, name: string, body: object): Step {
  const subresource = 'status' in body ? 'status' : undefined;
  return {
    title: `patch ${type.kind} ${name} ${JSON.stringify(body)}`,
    run: ({ client, namespace }) => client.resource(type).patch({ namespace, name }, merge(body), { subresource }),
  };
}

export function setTemplate(type: ResourceType, name: string, template: object): Step {
  const body = [{ op: 'replace', path: '/spec/template', value: template }];
  return {
    title: `set the template of ${type.kind} ${name} ${JSON.stringify(template)}`,
    run: ({ client, namespace }) =>
      client.resource(type).patch({ namespace, name }, { type: 'application/json-patch+json', body }),
  };
}

export function remove(type: ResourceType, name: string, propagationPolicy: string = 'Background'): Step {
  return {
    title: `delete ${type.kind} ${name} (${propagationPolicy})`,
    run: ({ client, namespace }) => client.resource(type).delete({ namespace, name }, { propagationPolicy }),
  };
}

/**
 * Returns a step that sets or removes a label on a node. The label's key is the name of this test scenario's namespace,
 * so that other scenarios are not affected.
 */
export function labelNode(name: string, value: string | null): Step {
  return {
    title: `label ${name} with ${value}`,
    run: ({ client, namespace }) =>
      client.resource(nodes).patch({ name }, merge({ metadata: { labels: { [namespace]: value } } })),
  };
}

/**
 * Combines steps into one, so that the cluster does not settle between them. Their outcome must not depend on how fast
 * the controllers are.
 */
export function together(...steps: readonly Step[]): Step {
  return {
    title: steps.map(({ title }) => title).join(', and '),
    async run(scene) {
      for (const step of steps) await step.run(scene);
    },
  };
}

type PodAction = (client: ApiClient, pod: Pod) => Promise<unknown>;

const annotate = (client: ApiClient, pod: Pod, annotations: object): Promise<Pod> =>
  client.resource(pods).patch(pod.metadata, merge({ metadata: { annotations } }));

const setStatus = (client: ApiClient, pod: Pod, status: object): Promise<Pod> => {
  const body = { status: { conditions: [{ type: 'Ready', status: 'False' }], ...status } };
  const type = 'application/strategic-merge-patch+json';
  return client.resource(pods).patch(pod.metadata, { type, body }, { subresource: 'status' });
};

/**
 * Returns an action that makes a running pod exit with the given code. The exit is backdated by an hour, so that a
 * Job's backoff has already elapsed.
 */
function exit(exitCode: number): PodAction {
  return async (client, pod) => {
    if (pod.status?.phase !== 'Running') return;
    const state = { terminated: { exitCode, finishedAt: timestamp(Date.now() - 3_600_000) } };
    const containerStatuses = pod.status.containerStatuses?.map((one) => ({ ...one, ready: false, state }));
    await setStatus(client, pod, { phase: exitCode === 0 ? 'Succeeded' : 'Failed', containerStatuses });
  };
}

const podActions = {
  delete: (client, pod) => client.resource(pods).delete(pod.metadata),
  evict: (client, { metadata: { namespace, name } }) => evictPod(client, { namespace, name }),
  succeed: exit(0),
  fail: exit(1),
  'fail with 42': exit(42),
  relabel: (client, pod) =>
    client.resource(pods).patch(pod.metadata, merge({ metadata: { labels: { app: 'other' } } })),
  async 'lose readiness'(client, pod) {
    if (pod.status?.phase === 'Running') await setStatus(client, await annotate(client, pod, neverReady), {});
  },
  async 'terminate slowly'(client, pod) {
    await client.resource(pods).delete((await annotate(client, pod, neverGone)).metadata);
  },
} satisfies Record<string, PodAction>;
export type PodVerb = keyof typeof podActions;

/**
 * Returns a step that acts on the active pod at `index`, which wraps around. The step does nothing if there is no
 * active pod.
 */
export function onPod(verb: PodVerb, index: number): Step {
  return {
    title: `pod ${index}: ${verb}`,
    async run({ client, objects }) {
      const active = objects.filter(isPod).filter((pod) => !isFinished(pod) && !isTerminating(pod));
      const pod = active[index % active.length];
      if (pod) await podActions[verb](client, pod);
    },
  };
}

/** A step that waits for the DeletionBlocked Event. Only Flotilla emits it, and only after 10 s. */
export const awaitBlockedDeletion: Step = {
  title: 'Flotilla reports a blocked deletion',
  async run({ maker, client, namespace }) {
    const isReported = async (): Promise<boolean> =>
      (await client.resource(events).list({ namespace })).items.some(({ reason }) => reason === 'DeletionBlocked');
    if (maker === 'flotilla') await until('a deletion is reported as blocked', isReported, { pauseMs: 300 });
  },
};

/**
 * A step that force-deletes one terminating pod. It deletes only one, because a controller might decide differently
 * depending on the order in which it sees two deletions.
 */
export const endTermination: Step = {
  title: 'a terminating pod is gone',
  async run({ client, objects }) {
    const pod = objects.filter(isPod).find(isTerminating);
    if (pod) await client.resource(pods).delete(pod.metadata, { gracePeriodSeconds: 0 });
  },
};
