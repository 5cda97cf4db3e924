/** Selects the services and one-off containers of a project that a compose command acts on. */
import { isFinished } from '@flotilla/api';
import { type Project, selectServices } from '../../project/loader/project.ts';
import { type ProjectState, type ServiceState } from '../../project/cluster/project-state.ts';
import { hasExited } from '../../project/cluster/progress.ts';
import type { Session } from './session.ts';

/** Returns the services named on the command line, or all enabled services if none is named. */
export function chosenServices({ project, services }: Session): readonly string[] {
  return Object.keys(selectServices(project, services, { dependencies: false }).services);
}

/** Returns the state of the services named on the command line and their one-off containers, or else of everything. */
export function servicesInCluster({ services }: Session, state: ProjectState): ProjectState {
  const keys = [...services, ...oneOffsIn(state, services)];
  return new Map([...state].filter(([key]) => services.length === 0 || keys.includes(key)));
}

/**
 * Returns the keys of the one-off (`compose run`) containers of the given services. Without `services`, returns all of
 * them, including those of services that are no longer in the compose file.
 */
export function oneOffsIn(state: ProjectState, services?: readonly string[]): readonly string[] {
  return [...state].flatMap(([key, { object }]) => {
    const { oneOff } = object.spec;
    return oneOff && (services?.includes(oneOff.service) ?? true) ? key : [];
  });
}

/**
 * Returns true if none of the service's containers is running, and none will start until the user runs another command.
 */
export function isStopped(service: ServiceState | undefined): boolean {
  if (service && hasExited(service)) return true;
  const phase = service?.object.status?.phase;
  return (
    (phase === 'Stopped' || phase === 'Completed' || phase === 'Failed') && service?.pods.every(isFinished) === true
  );
}

/** Returns true for a container of `compose run --rm` that has exited but that the controller has not removed yet. */
export function awaitsRemoval(service: ServiceState | undefined): boolean {
  return service?.object.spec.oneOff?.removeAfterSeconds !== undefined && isStopped(service);
}

/**
 * Returns the orphans: services in the cluster that are no longer in the compose file. As in Docker Compose, one-off
 * containers that have exited are orphans too.
 */
export function findOrphanServices({ services, disabledServices }: Project, state: ProjectState): readonly string[] {
  return [...state].flatMap(([name, service]) => {
    if (service.object.spec.oneOff) return isStopped(service) && !awaitsRemoval(service) ? name : [];
    return name in services || name in disabledServices ? [] : name;
  });
}
