/** Validates the fields that a PodGroup shares with its template in a Workload. */
import { type FieldError, invalidField, requiredField, tooMany } from '../../field-error.ts';
import type { schedulingV1beta1 as v1beta1 } from '../../object.ts';
import { checkEach, optionalFormatted, requireFormat } from '../../validation/checks.ts';
import { changedFieldErrors, unionErrors } from '../../validation/declared.ts';
import { dnsSubdomainProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { userPriorityMax } from './priority-class.ts';

type Group = v1beta1.PodGroupSpec | v1beta1.PodGroupTemplate;

export const groupsShared = {
  group: 'scheduling.k8s.io',
  version: 'v1beta1',
  namespaced: true,
  nameRule: dnsSubdomainProblems,
  checksNameOnCreateOnly: true,
} as const;

function minCountErrors(gang: v1beta1.GangSchedulingPolicy | undefined, policyPath: string): readonly FieldError[] {
  if (!gang || gang.minCount > 0) return [];
  const field = `${policyPath}.gang.minCount`;
  if (gang.minCount === 0) return [requiredField(field)];
  return [invalidField(field, gang.minCount, 'must be greater than or equal to 1')];
}

function topologyErrors({ schedulingConstraints }: Group, path: string): readonly FieldError[] {
  const { topology = [] } = schedulingConstraints ?? {};
  const field = `${path}.schedulingConstraints.topology`;
  if (topology.length > 1) return [tooMany(field, topology.length, 1)];
  return checkEach(topology, field, ({ key }, at) => requireFormat(`${at}.key`, key, qualifiedNameProblems));
}

export function groupErrors(group: Group, path: string): readonly FieldError[] {
  const { schedulingPolicy, disruptionMode, priorityClassName, priority = 0 } = group;
  return [
    ...unionErrors(`${path}.schedulingPolicy`, schedulingPolicy, ['basic', 'gang']),
    ...minCountErrors(schedulingPolicy.gang, `${path}.schedulingPolicy`),
    ...topologyErrors(group, path),
    ...(disruptionMode ? unionErrors(`${path}.disruptionMode`, disruptionMode, ['single', 'all']) : []),
    ...optionalFormatted(`${path}.priorityClassName`, priorityClassName, dnsSubdomainProblems),
    ...(priority > userPriorityMax
      ? [invalidField(`${path}.priority`, priority, `must be less than or equal to ${userPriorityMax}`)]
      : []),
  ];
}

function gangUpdateErrors({ schedulingPolicy: { gang } }: Group, old: Group, path: string): readonly FieldError[] {
  if ((gang === undefined) === (old.schedulingPolicy.gang === undefined)) return minCountErrors(gang, path);
  const problem = gang ? 'field cannot be set once created' : 'field cannot be cleared once set';
  return [invalidField(`${path}.gang`, null, problem)];
}

/** A gang's `minCount` is the only shared field that may change. */
export function groupUpdateErrors(group: Group, old: Group, path: string): readonly FieldError[] {
  const policyPath = `${path}.schedulingPolicy`;
  return [
    ...unionErrors(policyPath, group.schedulingPolicy, ['basic', 'gang']),
    ...changedFieldErrors(policyPath, { value: group.schedulingPolicy, old: old.schedulingPolicy }, ['basic']),
    ...gangUpdateErrors(group, old, policyPath),
    ...changedFieldErrors(path, { value: group, old }, [
      'schedulingConstraints',
      'disruptionMode',
      'priorityClassName',
      'priority',
    ]),
  ];
}
