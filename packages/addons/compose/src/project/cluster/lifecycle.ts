/** Stops, restarts and removes the services of a project. None of this deletes a volume. */
import { type StringMap, isFinished } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { type StackService, type StackServiceSpec, stackServices } from '../../stack-service/stack-service.ts';
import { writeService } from './apply.ts';
import { isAtRest, recordLastImage, releaseFiles } from './file-access.ts';
import type { FollowedState, ServiceState, Site } from './project-state.ts';
import { checkDataOutlivesPods, restartedSpec, runningSpec, stoppedSpec } from './recreation.ts';
import { withStopTimeout } from './stop-timeout.ts';

export interface EndOptions {
  readonly followed: FollowedState;
  /** The time between the stop signal and SIGKILL. Default: each service's own. */
  readonly timeoutSeconds?: number | undefined;
  /** Called with a service's name in the file, and a word such as `Stopped`. */
  readonly onProgress: (name: string, text: string) => void;
}

function writeSpec(
  site: Site,
  service: StackService,
  spec: StackServiceSpec,
  added: StringMap = {},
): Promise<StackService> {
  const { apiVersion, kind } = stackServices;
  const { name, namespace, labels } = service.metadata;
  const annotations = { ...service.metadata.annotations, ...added };
  return writeService(site, { apiVersion, kind, metadata: { name, namespace, labels, annotations }, spec });
}

/**
 * Restarts services, or starts them if they are stopped. Their files stay.
 * @param services by name, each after those that it depends on
 * @returns the StackServices as they are stored
 * @throws OperatingError `COMPOSE_DATA_AT_RISK`, before anything is changed
 */
export async function restartServices(
  site: Site,
  services: ReadonlyMap<string, ServiceState>,
  { timeoutSeconds: seconds }: Pick<EndOptions, 'timeoutSeconds'> = {},
): Promise<ReadonlyMap<string, StackService>> {
  for (const [name, service] of services) checkDataOutlivesPods(name, service);
  const stored = new Map<string, StackService>();
  for (const [name, service] of services) {
    if (isAtRest(service)) await releaseFiles(site, service.object);
    const spec = restartedSpec(runningSpec(service.object), service);
    stored.set(name, await withStopTimeout(site, { service, seconds }, () => writeSpec(site, service.object, spec)));
  }
  return stored;
}

/** Whether all replicas have exited by themselves, and none will be started again. */
export function hasExited({ object: { status }, pods }: ServiceState): boolean {
  return (status?.phase === 'Completed' || status?.phase === 'Failed') && pods.length > 0 && pods.every(isFinished);
}

/**
 * Stops services, each after those that depend on it, and waits until their pods are gone. One that has exited keeps its pods and logs.
 * @throws OperatingError `COMPOSE_DATA_AT_RISK`, before anything is changed
 */
export async function stopServices(site: Site, names: readonly string[], options: EndOptions): Promise<void> {
  const { followed, onProgress, timeoutSeconds: seconds } = options;
  const running = [...followed.current()].filter(([name, service]) => names.includes(name) && !hasExited(service));
  for (const [name, service] of running) checkDataOutlivesPods(name, service);
  await dependentsFirst(running, async (name, service) => {
    onProgress(name, 'Stopping');
    const { metadata } = await withStopTimeout(site, { service, seconds }, () =>
      writeSpec(site, service.object, stoppedSpec(service), recordLastImage(service)),
    );
    await followed.until((state) => {
      const now = state.get(name);
      if (now?.object.metadata.uid !== metadata.uid) return true;
      const isObserved = (now?.object.status?.observedGeneration ?? 0) >= (metadata.generation ?? 0);
      // Another command may have started the service again.
      return isObserved && (now?.object.spec.stopped !== true || now.pods.length === 0);
    });
    onProgress(name, 'Stopped');
  });
}

/** Removes services, each after those that depend on it, and waits until their pods are gone. */
export async function removeServices(site: Site, names: readonly string[], options: EndOptions): Promise<void> {
  const { followed, onProgress, timeoutSeconds: seconds } = options;
  const present = [...followed.current()].filter(([name]) => names.includes(name));
  await dependentsFirst(present, async (name, service) => {
    const { metadata } = service.object;
    await withStopTimeout(site, { service, seconds }, () =>
      unlessNotFound(site.api.resource(stackServices).delete(metadata, { propagationPolicy: 'Background' })),
    );
    await followed.until((state) => !state.has(name) && !followed.hasPods(metadata.name));
    onProgress(name, 'Removed');
  });
}

/** Calls `end` for each service once it has returned for all the services that depend on that one. */
async function dependentsFirst(
  services: readonly (readonly [string, ServiceState])[],
  end: (name: string, service: ServiceState) => Promise<void>,
): Promise<void> {
  const endings = new Map<string, Promise<void>>();
  async function endAfterDependents(name: string, service: ServiceState): Promise<void> {
    // Lets the loop below fill `endings` first.
    await Promise.resolve();
    const dependents = services.filter(([, { object }]) =>
      object.spec.dependsOn?.some((one) => one.service === service.object.metadata.name),
    );
    await Promise.all(dependents.flatMap(([other]) => endings.get(other) ?? []));
    await end(name, service);
  }
  for (const [name, service] of services) endings.set(name, endAfterDependents(name, service));
  await Promise.all(endings.values());
}
