/** Picks from a project's state what a command acts on. */
import { isFinished } from '@flotilla/api';
import { type Project, type ProjectState, type ServiceState, selectServices } from '@flotilla/compose/project';
import type { Session } from './session.ts';

/** Returns the services that the command names, or else all that are enabled. */
export function chosenServices({ project, services }: Session): readonly string[] {
  return Object.keys(selectServices(project, services, { dependencies: false }).services);
}

/** Returns the keys of the one-off containers of these services. Default: of all, also of those that the file no longer has. */
export function oneOffsIn(state: ProjectState, services?: readonly string[]): readonly string[] {
  return [...state].flatMap(([key, { object }]) => {
    const { oneOff } = object.spec;
    return oneOff && (services?.includes(oneOff.service) ?? true) ? key : [];
  });
}

/** Whether nothing of a service runs, and nothing will without another command. */
export function isStopped(service: ServiceState | undefined): boolean {
  const phase = service?.object.status?.phase;
  return (
    (phase === 'Stopped' || phase === 'Completed' || phase === 'Failed') && service?.pods.every(isFinished) === true
  );
}

/** Whether it is a container of `run --rm` that has ended, and that the controller has yet to remove. */
export function awaitsRemoval(service: ServiceState | undefined): boolean {
  return service?.object.spec.oneOff?.removeAfterSeconds !== undefined && isStopped(service);
}

/** Returns the services that the file does not have any more. As in Docker Compose, one-off containers that have ended count too. */
export function findOrphanServices({ services, disabledServices }: Project, state: ProjectState): readonly string[] {
  return [...state].flatMap(([name, service]) => {
    if (service.object.spec.oneOff) return isStopped(service) && !awaitsRemoval(service) ? name : [];
    return name in services || name in disabledServices ? [] : name;
  });
}
