/** A container's environment: Service variables, `envFrom`, then `env`. `$(NAME)` sees the variables defined earlier. */
import type { Container, EnvVar, Pod, Service } from '@flotilla/api';
import { OperatingError, createPacer, systemClock } from '@flotilla/base';
import type { ConfigObject, ConfigObjectName } from '../../pod/config-objects.ts';
import { fieldValue, resourceValue, type PodPlacement } from '../../pod/downward-api.ts';
import { expandVariables } from '../../pod/pod-spec.ts';
import { execBudget } from '../../pod/size-budget.ts';
import { serviceVariables } from './service-variables.ts';
import { variableFromFile } from './env-file.ts';
import type { VolumePaths } from '../../volume/pod-volumes.ts';

export interface EnvironmentSources {
  readonly pod: Pod;
  readonly placement: PodPlacement;
  readonly volumes: VolumePaths;
  /** The Services of all namespaces. */
  readonly services: readonly Service[];
  read(name: ConfigObjectName): Promise<ConfigObject | undefined>;
}

/** The variables in definition order. @throws OperatingError `CONTAINER_CONFIG` */
export async function containerEnvironment(
  container: Container,
  given: EnvironmentSources,
): Promise<ReadonlyMap<string, string>> {
  const sources = { ...given, read: readingOnce(given.read) };
  // Each of thousands of variables may come from a large object or file.
  const pace = createPacer(systemClock);
  const variables = new Map(serviceVariables(sources.pod, sources.services));
  const namespace = sources.pod.metadata.namespace ?? 'default';
  const spend = execBudget('variables', sources.pod);
  const define = (name: string, value: string): void => {
    spend(name.length + value.length);
    variables.set(name, value);
  };
  for (const { configMapRef, secretRef, prefix = '' } of container.envFrom ?? []) {
    const kind = configMapRef ? 'configmap' : 'secret';
    const { name = '', optional = false } = configMapRef ?? secretRef ?? {};
    const values = (await sources.read({ kind, namespace, name, optional }))?.values;
    for (const [key, value] of values ?? []) define(prefix + key, value.toString());
    await pace();
  }
  for (const variable of container.env ?? []) {
    const value = variable.valueFrom
      ? await valueFrom(variable, { container, sources })
      : expandVariables(variable.value ?? '', variables, execBudget('variables'));
    if (value !== undefined) define(variable.name, value);
    await pace();
  }
  for (const [name, value] of variables) {
    // The runtime's own error would quote the value.
    if (!value.includes('\0')) continue;
    const message = `the value of the environment variable ${name} contains a NUL byte; mount binary data as a volume`;
    throw new OperatingError('CONTAINER_CONFIG', message);
  }
  return variables;
}

/** Reads each object once, however many variables name it. */
function readingOnce(read: EnvironmentSources['read']): EnvironmentSources['read'] {
  const objects = new Map<string, ConfigObject | undefined>();
  return async (name) => {
    const key = `${name.kind}/${name.name}`;
    // An object that is missing is read again for a variable that needs it, which fails with the usual message.
    if (!objects.get(key) && !(objects.has(key) && name.optional)) objects.set(key, await read(name));
    return objects.get(key);
  };
}

interface VariableContext {
  readonly container: Container;
  readonly sources: EnvironmentSources;
}

/** Undefined if an optional source does not exist; the variable then stays unset. */
async function valueFrom(
  { name, valueFrom: from }: EnvVar,
  { container, sources }: VariableContext,
): Promise<string | undefined> {
  const { pod, placement } = sources;
  if (from?.fieldRef) return fieldValue(pod, from.fieldRef.fieldPath, placement);
  if (from?.resourceFieldRef) return resourceValue(pod, from.resourceFieldRef, { placement, own: container });
  if (from?.fileKeyRef) return variableFromFile(from.fileKeyRef, sources.volumes);
  const ref = from?.configMapKeyRef ?? from?.secretKeyRef;
  if (!ref) throw new OperatingError('CONTAINER_CONFIG', `unsupported valueFrom in environment variable ${name}`);
  const kind = from?.configMapKeyRef ? 'configmap' : 'secret';
  const namespace = pod.metadata.namespace ?? 'default';
  const { name: objectName = '', key, optional = false } = ref;
  const value = (await sources.read({ kind, namespace, name: objectName, optional }))?.values.get(key);
  if (value !== undefined) return value.toString();
  if (optional) return undefined;
  const kindName = kind === 'configmap' ? 'ConfigMap' : 'Secret';
  throw new OperatingError('CONTAINER_CONFIG', `couldn't find key ${key} in ${kindName} ${namespace}/${objectName}`);
}
