/**
 * Validation of pod specs and pod templates, with the same field paths and messages as `pkg/apis/core/validation` in
 * Kubernetes.
 */
import type { ObjectMeta, PodResourceClaim, PodSpec, PodTemplateSpec } from '../../object.ts';
import { duplicateField, forbidden, invalidField, notFound, type FieldError } from '../../field-error.ts';
import {
  checkEach,
  requireFormat,
  givenFormatted,
  requireOneOf,
  optionalFormatted,
  allowOneOf,
  findRepeatedIndexes,
  checkRange,
} from '../../validation/checks.ts';

import { invalidAll, validateAnnotations, validateLabels } from '../../validation/metadata.ts';
import { dnsLabelProblems, dnsSubdomainProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { validatePodAnnotations } from '../annotations.ts';
import type { PodContext } from '../context.ts';
import { profileMismatchErrors } from '../profile-annotations.ts';
import { validateContainers } from './container.ts';
import { validateHostPorts, validateNetworking } from './network.ts';
import { validateOverhead, validatePodResources } from './resources.ts';
import { validateScheduling } from './scheduling.ts';
import { validatePodSecurity } from './security.ts';
import { validateHostUsers, validateSystem, validateWindowsOptions } from './system.ts';
import { checkVolumes } from './volumes.ts';

const int32Max = 2 ** 31 - 1;

function claimErrors(claims: readonly PodResourceClaim[] | undefined, path: string): readonly FieldError[] {
  const again = findRepeatedIndexes(claims, ({ name }) => name);
  return checkEach(claims, path, (claim, at, index) => {
    const { name, resourceClaimName, resourceClaimTemplateName } = claim;
    const count = [resourceClaimName, resourceClaimTemplateName].filter((source) => source !== undefined).length;
    return [
      ...(again.has(index)
        ? [duplicateField(`${at}.name`, name)]
        : requireFormat(`${at}.name`, name, dnsLabelProblems)),
      ...(count === 2
        ? [
            invalidField(
              at,
              claim,
              'at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified',
            ),
          ]
        : []),
      ...(count === 0
        ? [invalidField(at, claim, 'must specify one of: `resourceClaimName`, `resourceClaimTemplateName`')]
        : []),
      ...givenFormatted(`${at}.resourceClaimName`, resourceClaimName, dnsSubdomainProblems),
      ...givenFormatted(`${at}.resourceClaimTemplateName`, resourceClaimTemplateName, dnsSubdomainProblems),
    ];
  });
}

function schedulingGroupErrors({ schedulingGroup }: PodSpec, field: string): readonly FieldError[] {
  if (!schedulingGroup) return [];
  const { podGroupName } = schedulingGroup;
  if (podGroupName === undefined) return [invalidField(field, null, 'must specify one of: `podGroupName`')];
  return givenFormatted(field, podGroupName, dnsSubdomainProblems);
}

/**
 * Checks that the `fileKeyRef` of each environment variable refers to an emptyDir volume. Such a variable is read from
 * a file that an earlier container wrote.
 */
function variableFileErrors(spec: PodSpec, path: string): readonly FieldError[] {
  const volumes = new Map((spec.volumes ?? []).map((volume) => [volume.name, volume]));
  return (['initContainers', 'containers'] as const).flatMap((list) =>
    checkEach(spec[list], `${path}.${list}`, ({ env }, at) =>
      checkEach(env, `${at}.env`, ({ valueFrom }, variablePath) => {
        const name = valueFrom?.fileKeyRef?.volumeName;
        if (name === undefined) return [];
        const field = `${variablePath}.valueFrom.fileKeyRef.volumeName`;
        const volume = volumes.get(name);
        if (!volume) return [notFound(field, name)];
        return volume.emptyDir ? [] : [invalidField(field, name, 'referenced volume must be of type emptyDir')];
      }),
    ),
  );
}

/**
 * Validates the spec of a pod or pod template.
 * @param path the field path of the spec, such as `spec` for a pod or `spec.template.spec` for a Deployment.
 * @param metadata the metadata of the pod. Omit it for a template.
 */
export function validatePodSpec(spec: PodSpec, path: string, metadata?: ObjectMeta): readonly FieldError[] {
  const volumes = checkVolumes(spec.volumes, `${path}.volumes`, metadata);
  const claimNames = new Set(spec.resourceClaims?.map(({ name }) => name));
  const context: PodContext = { spec, metadata, volumes: volumes.usable, claimNames };
  return [
    ...volumes.errors,
    ...claimErrors(spec.resourceClaims, `${path}.resourceClaims`),
    ...validateContainers(path, context),
    ...validatePodResources(spec, path, context.claimNames),
    ...validateHostPorts(spec, path, { isPod: metadata !== undefined }),
    ...requireOneOf(`${path}.restartPolicy`, spec.restartPolicy, ['Always', 'OnFailure', 'Never']),
    ...validateLabels(spec.nodeSelector, `${path}.nodeSelector`),
    ...validatePodSecurity(spec, path),
    ...validateNetworking(spec, path),
    ...checkEach(spec.readinessGates, `${path}.readinessGates`, ({ conditionType }, at) =>
      invalidAll(`${at}.conditionType`, conditionType, qualifiedNameProblems(conditionType)),
    ),
    ...validateScheduling(spec, path),
    ...schedulingGroupErrors(spec, `${path}.schedulingGroup.podGroupName`),
    ...validateHostUsers(spec, path),
    ...optionalFormatted(`${path}.serviceAccountName`, spec.serviceAccountName, dnsSubdomainProblems),
    ...optionalFormatted(`${path}.nodeName`, spec.nodeName, dnsSubdomainProblems),
    ...checkRange(`${path}.activeDeadlineSeconds`, spec.activeDeadlineSeconds, { min: 1, max: int32Max }),
    ...optionalFormatted(`${path}.priorityClassName`, spec.priorityClassName, dnsSubdomainProblems),
    ...givenFormatted(`${path}.runtimeClassName`, spec.runtimeClassName, dnsSubdomainProblems),
    ...allowOneOf(`${path}.preemptionPolicy`, spec.preemptionPolicy, ['PreemptLowerPriority', 'Never']),
    ...validateOverhead(spec.overhead, `${path}.overhead`),
    ...validateSystem(spec, path),
    ...validateWindowsOptions(spec, path),
    ...variableFileErrors(spec, path),
  ];
}

export function validatePodTemplate({ metadata, spec }: PodTemplateSpec, path: string): readonly FieldError[] {
  return [
    ...validateLabels(metadata?.labels, `${path}.labels`),
    ...validateAnnotations(metadata?.annotations, `${path}.annotations`),
    ...validatePodAnnotations({ metadata, spec }, `${path}.annotations`),
    ...validatePodSpec(spec, `${path}.spec`),
    ...profileMismatchErrors({ metadata, spec }, `${path}.spec`),
    ...(spec.ephemeralContainers?.length
      ? [forbidden(`${path}.spec.ephemeralContainers`, 'ephemeral containers not allowed in pod template')]
      : []),
  ];
}
