/** Validation of regular, init and ephemeral containers. */
import type { Container, ContainerPort, EphemeralContainer, PodSpec } from '../../object.ts';
import {
  type FieldError,
  collectErrors,
  duplicateField,
  forbidden,
  invalidField,
  requiredField,
  notFound,
} from '../../field-error.ts';
import {
  checkEach,
  requireFormat,
  requireOneOf,
  optionalFormatted,
  findRepeatedIndexes,
} from '../../validation/checks.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { dnsLabelProblems, portNameProblems, portNumberProblems } from '../../validation/names.ts';
import type { PodContext } from '../context.ts';
import { validateEnvironment } from './env.ts';
import { validateVolumeUse } from './mounts.ts';
import { validateLifecycle, validateProbes } from './probe.ts';
import { validateResources } from './resources.ts';
import { validateRestart } from './restart.ts';
import { validateSecurityContext } from './security.ts';

export const protocols: readonly string[] = ['SCTP', 'TCP', 'UDP'];
export const pullPolicies: readonly string[] = ['Always', 'IfNotPresent', 'Never'];

function validatePort({ name, containerPort, hostPort = 0, protocol }: ContainerPort, path: string) {
  return [
    ...optionalFormatted(`${path}.name`, name, portNameProblems),
    ...(containerPort === 0
      ? [requiredField(`${path}.containerPort`)]
      : invalidAll(`${path}.containerPort`, containerPort, portNumberProblems(containerPort))),
    ...(hostPort === 0 ? [] : invalidAll(`${path}.hostPort`, hostPort, portNumberProblems(hostPort))),
    ...requireOneOf(`${path}.protocol`, protocol, protocols),
  ];
}

function validatePorts(ports: Container['ports'], path: string): readonly FieldError[] {
  const again = findRepeatedIndexes(ports, ({ name = '' }) => name);
  return checkEach(ports, path, (port, itemPath, index) => [
    ...validatePort(port, itemPath),
    ...(again.has(index) ? [duplicateField(`${itemPath}.name`, port.name)] : []),
  ]);
}

/** Reports host ports that are used more than once among the given containers. */
function hostPortErrors(containers: readonly Container[], path: string): readonly FieldError[] {
  const taken = new Set<string>();
  return checkEach(containers, path, ({ ports }, at) =>
    checkEach(ports, `${at}.ports`, ({ protocol = '', hostIP = '', hostPort = 0 }, portPath) => {
      const key = `${protocol}/${hostIP}/${hostPort}`;
      if (hostPort === 0) return [];
      if (taken.has(key)) return [duplicateField(`${portPath}.hostPort`, key)];
      taken.add(key);
      return [];
    }),
  );
}

/**
 * Validates `resizePolicy`, which determines whether a running container is restarted when its resources are resized.
 */
function resizeErrors(
  { resizePolicy = [] }: Container,
  path: string,
  podRestartPolicy: string | undefined,
): readonly FieldError[] {
  const again = findRepeatedIndexes(resizePolicy, ({ resourceName }) => resourceName);
  return collectErrors(resizePolicy, ({ resourceName, restartPolicy }, index) => [
    ...(again.has(index) ? [duplicateField(`${path}[${index}]`, resourceName)] : []),
    ...requireOneOf(path, resourceName, ['cpu', 'memory']),
    ...requireOneOf(path, restartPolicy, ['NotRequired', 'RestartContainer']),
    ...(podRestartPolicy === 'Never' && restartPolicy !== 'NotRequired'
      ? [invalidField(path, restartPolicy, "must be 'NotRequired' when pod `restartPolicy` is 'Never'")]
      : []),
  ]);
}

/**
 * Validates the image of a container. Leading or trailing whitespace is rejected in a pod, but allowed in a pod
 * template.
 */
function imageErrors(image: string | undefined, field: string, context: PodContext): readonly FieldError[] {
  if (image === undefined || image === '') return [requiredField(field)];
  return context.metadata && image.trim() !== image
    ? [invalidField(field, image, 'must not have leading or trailing whitespace')]
    : [];
}

function validateContainer(container: Container, path: string, context: PodContext): readonly FieldError[] {
  const { name, image, ports, imagePullPolicy, terminationMessagePolicy, resources, securityContext } = container;
  return [
    ...requireFormat(`${path}.name`, name, dnsLabelProblems),
    ...imageErrors(image, `${path}.image`, context),
    ...requireOneOf(`${path}.terminationMessagePolicy`, terminationMessagePolicy, ['File', 'FallbackToLogsOnError']),
    ...validatePorts(ports, `${path}.ports`),
    ...validateEnvironment(container, path),
    ...validateVolumeUse(container, path, context),
    ...requireOneOf(`${path}.imagePullPolicy`, imagePullPolicy, pullPolicies),
    ...validateResources(resources, `${path}.resources`, context.claimNames),
    ...resizeErrors(container, `${path}.resizePolicy`, context.spec.restartPolicy),
    ...validateSecurityContext(securityContext, `${path}.securityContext`, context.spec),
  ];
}

/** Validates lifecycle hooks and probes, which only regular containers and sidecars may have. */
function validateRunning(container: Container, path: string, { spec }: PodContext): readonly FieldError[] {
  return [
    ...validateLifecycle(container, path, spec),
    ...validateProbes(container, path, spec.terminationGracePeriodSeconds ?? 0),
  ];
}

const onlyOfRunning = ['lifecycle', 'livenessProbe', 'readinessProbe', 'startupProbe'] as const;

/**
 * Validates the rules specific to init containers. An init container runs to completion, so it may not have probes or
 * lifecycle hooks unless it is a sidecar (`restartPolicy: Always`).
 */
function validateInitRules(container: Container, path: string, context: PodContext): readonly FieldError[] {
  if (container.restartPolicy === 'Always') return validateRunning(container, path, context);
  return [
    ...onlyOfRunning
      .filter((key) => container[key] !== undefined)
      .map((key) => forbidden(`${path}.${key}`, 'may not be set for init containers without restartPolicy=Always')),
    ...checkEach(container.resizePolicy, `${path}.resizePolicy`, ({ restartPolicy }, at) =>
      restartPolicy === 'RestartContainer'
        ? [
            invalidField(
              `${at}.restartPolicy`,
              restartPolicy,
              "must not be set to 'RestartContainer' for non-sidecar initContainers",
            ),
          ]
        : [],
    ),
  ];
}

const neverEphemeral = ['ports', 'resizePolicy', 'restartPolicy', 'restartPolicyRules', ...onlyOfRunning] as const;
const notForEphemeral = 'cannot be set for an Ephemeral Container';

function ephemeralErrors(container: EphemeralContainer, path: string, others: ReadonlySet<string>) {
  const { targetContainerName = '', volumeMounts } = container;
  return [
    ...(targetContainerName === '' || others.has(targetContainerName)
      ? []
      : [notFound(`${path}.targetContainerName`, targetContainerName)]),
    ...neverEphemeral.flatMap((key) =>
      container[key] === undefined ? [] : [forbidden(`${path}.${key}`, notForEphemeral)],
    ),
    ...(Object.keys(container.resources ?? {}).length === 0 ? [] : [forbidden(`${path}.resources`, notForEphemeral)]),
    ...checkEach(volumeMounts, `${path}.volumeMounts`, (mount, at) =>
      (['subPath', 'subPathExpr'] as const).flatMap((key) =>
        (mount[key] ?? '') === '' ? [] : [forbidden(`${at}.${key}`, notForEphemeral)],
      ),
    ),
  ];
}

export function validateContainers(path: string, context: PodContext): readonly FieldError[] {
  const { containers, initContainers = [], ephemeralContainers = [] }: PodSpec = context.spec;
  const all: readonly { readonly name: string }[] = [...containers, ...initContainers, ...ephemeralContainers];
  const again = findRepeatedIndexes(all, ({ name }) => name);
  const others = new Set([...containers, ...initContainers].map(({ name }) => name));
  /**
   * Reports a duplicate container name. Names must be unique across all three container lists, and `from` is the
   * container's index in the combined list.
   */
  const twice = (from: number, name: string, at: string): readonly FieldError[] =>
    again.has(from) ? [duplicateField(`${at}.name`, name)] : [];
  return [
    ...(containers.length === 0 ? [requiredField(`${path}.containers`)] : []),
    ...checkEach(containers, `${path}.containers`, (container, at, index) => [
      ...validateContainer(container, at, context),
      ...twice(index, container.name, at),
      ...validateRunning(container, at, context),
      ...validateRestart(container, at),
    ]),
    ...hostPortErrors(containers, `${path}.containers`),
    ...checkEach(initContainers, `${path}.initContainers`, (container, at, index) => [
      ...validateContainer(container, at, context),
      ...validateRestart(container, at),
      ...twice(containers.length + index, container.name, at),
      ...hostPortErrors([container], `${path}.initContainers`),
      ...validateInitRules(container, at, context),
    ]),
    ...checkEach(ephemeralContainers, `${path}.ephemeralContainers`, (container, at, index) => [
      ...validateContainer(container, at, context),
      ...twice(containers.length + initContainers.length + index, container.name, at),
      ...ephemeralErrors(container, at, others),
    ]),
  ];
}
