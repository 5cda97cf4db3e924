/**
 * A service that runs as the user beside a bind mount keeps the user's ids, and the node prepares its named volumes for that. The services that
 * share those volumes must then keep the ids too, whichever starts first, so they all get the annotation that asks for it.
 */
import { dockerAnnotations } from '@flotilla/api';
import type { StackService, Task } from '../../stack-service/stack-service.ts';

const volumesOf = ({ mounts = [] }: Task): readonly string[] =>
  mounts.flatMap(({ type, source }) => (type === 'volume' && source ? source : []));

const hasBindMount = ({ mounts = [] }: Task): boolean => mounts.some(({ type }) => type === 'bind');

/** A user's name, and the image's own user, are known only to the node. */
function runsAs({ user = '', environment = {} }: Task, uid: number): boolean {
  const variables = Object.entries(environment).filter(([name]) => /(UID|USER_?ID)$/i.test(name));
  return [user.split(':')[0], ...variables.map(([, value]) => value)].includes(String(uid));
}

/** @param uid that of the user who runs the command, if the nodes see that user's files */
export function withKeptIds(
  services: ReadonlyMap<string, StackService>,
  uid: number | undefined,
): ReadonlyMap<string, StackService> {
  if (uid === undefined || uid === 0) return services;
  const tasks = [...services.values()].map(({ spec }) => spec.task);
  const sharers = (task: Task): readonly Task[] =>
    tasks.filter((other) => other !== task && volumesOf(other).some((name) => volumesOf(task).includes(name)));
  const keeping = new Set(tasks.filter((task) => runsAs(task, uid) && hasBindMount(task) && sharers(task).length > 0));
  // The iteration also visits the entries that it adds.
  for (const task of keeping) for (const other of sharers(task)) keeping.add(other);
  return new Map(
    [...services].map(([name, service]) => {
      const { task } = service.spec;
      if (!keeping.has(task)) return [name, service];
      const labels = { ...task.labels, [dockerAnnotations.keepId]: 'true' };
      return [name, { ...service, spec: { ...service.spec, task: { ...task, labels } } }];
    }),
  );
}
