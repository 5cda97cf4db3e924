/**
 * Makes the containers of a running pod match its spec: does what `plan.ts` decides, and remembers why a container
 * waits.
 */
import { runtimeClasses, type Container, type Pod, type Probe } from '@flotilla/api';
import { codeOf, messageOf, sleep } from '@flotilla/base';
import type { Prober } from '../probe/prober.ts';
import type { PodVolumes, VolumePaths } from '../volume/pod-volumes.ts';
import { sandboxConfigOf, startContainer } from '../container/container-starter.ts';
import type { Waiting } from '../status/container-statuses.ts';
import type { ContainerStops } from '../container/container-stops.ts';
import { askedFields } from '../admission/unsupported-fields.ts';
import { createImagePuller } from '../container/image-pull.ts';
import { containerOf } from '../pod/pod-spec.ts';
import { planPod, type ContainerReplacement, type PodPlan } from './plan.ts';
import { graceSecondsOf } from './pod-termination.ts';
import { identityOf } from '../pod/pod-identity.ts';
import { attemptsOf, readySandbox, sandboxView, type PodView, type SandboxView } from '../pod/pod-view.ts';
import { fieldRefusalOf } from '../admission/refused-fields.ts';
import type { Resizer } from '../container/resizer.ts';
import { createRestartBackoff } from './restart-backoff.ts';
import { recordAbout, type PodSurroundings } from './surroundings.ts';

export interface ContainerSync {
  /** `over`: no container runs or is to be restarted. Otherwise how soon to look again, milliseconds. */
  run(pod: Pod, view: PodView): Promise<'over' | { readonly againMs: number }>;
  /** Why a container does not run now. */
  waitingOf(name: string): Waiting | undefined;
  /** Whether a container was stopped to be started anew. */
  isReplaced(containerId: string): boolean;
}

export interface ContainerSyncOptions {
  readonly prober: Prober;
  readonly stops: ContainerStops;
  readonly volumes: PodVolumes;
  readonly resizer: Resizer;
  /** Nothing is started any more once it is aborted. */
  readonly signal: AbortSignal;
  /** A container was stopped. */
  wake(): void;
  /** The pod has got its address, and no container of this sandbox has started yet. */
  sandboxMade(): Promise<void>;
}

/** Why a running container is replaced, in Kubernetes' words. */
const reasons: Readonly<Record<ContainerReplacement['why'], string>> = {
  Image: 'definition changed, will be restarted',
  Liveness: 'failed liveness probe, will be restarted',
  Resize: 'resize requires restart',
  Startup: 'failed startup probe, will be restarted',
};

/** How soon something that failed for a reason outside of the kubelet is tried again. */
const retryMs = 5_000;

export function createContainerSync(surroundings: PodSurroundings, options: ContainerSyncOptions): ContainerSync {
  const { runtime, clock, logger } = surroundings;
  const { prober, stops, volumes, resizer, signal, wake, sandboxMade } = options;
  const backoff = createRestartBackoff();
  const puller = createImagePuller(surroundings);
  const waiting = new Map<string, Waiting>();
  /** Container name → the attempt whose back-off was reported in an event. */
  const noted = new Map<string, string>();

  /** Ids of containers that were stopped to be started anew: how they end does not matter to the restart policy. */
  const replaced = new Set<string>();

  /** In the background: a container that is slow to stop must not keep the worker from seeing the pod's deletion. */
  const replace = (pod: Pod, { view, why }: ContainerReplacement, podAddress: string): void => {
    const container = containerOf(pod, view.name);
    if (!container || stops.isStopping(view.id)) return;
    if ((container.restartPolicy ?? pod.spec.restartPolicy) !== 'Never') replaced.add(view.id);
    const graceSeconds = failedProbe(container, why)?.terminationGracePeriodSeconds ?? graceSecondsOf(pod);
    const message = `Container ${view.name} ${reasons[why]}`;
    stops
      .stop({ pod, container, containerId: view.id, podAddress, graceSeconds, message })
      .catch(async (error: unknown) => {
        logger.warn('a container did not stop', { ...identityOf(pod), reason: messageOf(error) });
        await sleep(clock, retryMs, signal);
      })
      .finally(wake);
  };

  const noteBackoff = (pod: Pod, { waits }: PodPlan, view: PodView): void => {
    const { namespace, name, uid } = identityOf(pod);
    for (const container of waits.keys()) {
      const about = `restarting failed container=${container} pod=${name}_${namespace}(${uid})`;
      const message = `back-off ${backoff.delayMs(container) / 1000}s ${about}`;
      waiting.set(container, { reason: 'CrashLoopBackOff', message });
      const [latest] = attemptsOf(view, container);
      if (!latest || noted.get(container) === latest.id) continue;
      noted.set(container, latest.id);
      recordAbout(surroundings, pod, { type: 'Warning', reason: 'BackOff', message: `Back-off ${about}` });
    }
  };

  /** The fields that were already reported. An ephemeral container can add more while the pod runs. */
  const toldFields = new Set<string>();
  const tellIgnoredFields = (pod: Pod): void => {
    const fields = askedFields(pod, surroundings.ignores).filter((field) => !toldFields.has(field));
    if (fields.length === 0) return;
    for (const field of fields) toldFields.add(field);
    const message = `The runtime of this node can't do all that these fields ask for: ${fields.join(', ')}`;
    recordAbout(surroundings, pod, { type: 'Warning', reason: 'FieldsIgnored', message });
  };

  const toldRefusals = new Set<string>();
  /** Returns the plan without the containers that the node refuses. */
  const admit = (pod: Pod, plan: PodPlan): PodPlan => {
    const starts = plan.starts.filter(({ container }) => {
      const refusal = fieldRefusalOf(pod, container, surroundings.rejects);
      if (!refusal) return true;
      waiting.set(container.name, refusal);
      if (!toldRefusals.has(refusal.message)) recordAbout(surroundings, pod, { type: 'Warning', ...refusal });
      toldRefusals.add(refusal.message);
      return false;
    });
    return { ...plan, starts };
  };

  /** The name by which the runtime knows the pod's runtime class. */
  const handlerOf = async ({ spec: { runtimeClassName: name } }: Pod): Promise<string> =>
    name === undefined ? '' : (await surroundings.client.resource(runtimeClasses).get({ name }, { signal })).handler;

  const runSandbox = async (pod: Pod, attempt: number): Promise<SandboxView | undefined> => {
    try {
      const config = sandboxConfigOf(surroundings, pod, attempt);
      const { pod_sandbox_id: id } = await runtime.runPodSandbox({ config, runtime_handler: await handlerOf(pod) });
      const { status } = await runtime.podSandboxStatus({ pod_sandbox_id: id });
      return sandboxView(status);
    } catch (error) {
      const message = `Failed to create pod sandbox: ${messageOf(error)}`;
      recordAbout(surroundings, pod, { type: 'Warning', reason: 'FailedCreatePodSandBox', message });
      return undefined;
    }
  };

  /** Undefined while a volume can't be had: no container starts without it. */
  const prepareVolumes = async (pod: Pod, { starts }: PodPlan): Promise<VolumePaths | undefined> => {
    try {
      return await volumes.prepare(pod, signal);
    } catch (error) {
      if (codeOf(error) !== 'MOUNT_FAILED') throw error;
      const message = messageOf(error);
      recordAbout(surroundings, pod, { type: 'Warning', reason: 'FailedMount', message });
      for (const { container } of starts) waiting.set(container.name, { reason: 'ContainerCreating', message });
      return undefined;
    }
  };

  /** True when something must be tried again later. */
  const start = async (pod: Pod, plan: PodPlan, view: PodView): Promise<boolean> => {
    if (plan.starts.length === 0) return false;
    const paths = await prepareVolumes(pod, plan);
    if (!paths) return true;
    if (plan.starts.some(({ attempt }) => attempt === 0)) tellIgnoredFields(pod);
    const ready = readySandbox(view);
    const sandbox = ready ?? (await runSandbox(pod, plan.newSandbox ?? 0));
    if (!sandbox) return true;
    if (!ready) await sandboxMade();
    let blocked = false;
    for (const one of plan.starts) {
      if (signal.aborted) return false;
      const { name } = one.container;
      const [latest] = attemptsOf(view, name);
      if (latest?.state === 'CONTAINER_CREATED') await runtime.removeContainer({ container_id: latest.id });
      const outcome = await startContainer(surroundings, {
        pod,
        sandbox,
        start: one,
        volumes: paths,
        stops,
        puller,
        signal,
      });
      if (outcome !== 'started') {
        waiting.set(name, outcome.retry);
        blocked = true;
      } else if (latest?.state === 'CONTAINER_EXITED') {
        backoff.restarted(name, clock.wallMs());
      }
    }
    return blocked;
  };

  return {
    async run(pod, view) {
      const healthOf = (id: string) => prober.healthOf(id);
      const plan = planPod({
        pod,
        view,
        backoff,
        healthOf,
        isReplaced: (id) => replaced.has(id),
        nowMs: clock.wallMs(),
      });
      waiting.clear();
      if (plan.over) return 'over';
      noteBackoff(pod, plan, view);
      for (const one of plan.stops) replace(pod, one, readySandbox(view)?.address ?? '');
      const toRestart = await resizer.run(pod, view);
      for (const one of toRestart) replace(pod, { view: one, why: 'Resize' }, readySandbox(view)?.address ?? '');
      const blocked = await start(pod, admit(pod, plan), view);
      return { againMs: Math.min(blocked ? retryMs : Infinity, ...plan.waits.values()) };
    },
    waitingOf: (name) => waiting.get(name),
    isReplaced: (id) => replaced.has(id),
  };
}

function failedProbe(container: Container, why: ContainerReplacement['why']): Probe | undefined {
  if (why === 'Startup') return container.startupProbe;
  return why === 'Liveness' ? container.livenessProbe : undefined;
}
