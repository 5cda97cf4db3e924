/**
 * Defines the APIService kind, which specifies the server for one API group version. If an APIService names no Service,
 * the API server serves that version itself. Otherwise it proxies the requests to the Service.
 */
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, invalidField, requiredField, notSupported } from '../../field-error.ts';
import type { APIService, APIServiceCondition } from '../../object.ts';
import { withMetadata, withResetMetadata } from '../../object-rules.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkEach, requireFormat, notEmpty } from '../../validation/checks.ts';
import { fixedNameErrors, invalidAll } from '../../validation/metadata.ts';
import {
  dns1035LabelProblems,
  dnsSubdomainProblems,
  pathSegmentProblems,
  portNumberProblems,
} from '../../validation/names.ts';

const groupPriorityMax = 20_000;
const versionPriorityMax = 1_000;
const defaultPort = 443;
const statuses: readonly string[] = ['True', 'False', 'Unknown'];

/** Returns the name of the APIService for a group version, such as `v1.apps`, or `v1.` for the core group. */
export function apiServiceName({ group, version }: { readonly group: string; readonly version: string }): string {
  return `${version}.${group}`;
}

function priorityErrors(field: string, value: number, max: number): readonly FieldError[] {
  return value > 0 && value <= max ? [] : [invalidField(field, value, `must be positive and less than ${max}`)];
}

function localErrors({ caBundle = '', insecureSkipTLSVerify = false }: APIService['spec']): readonly FieldError[] {
  const bytes = Buffer.from(caBundle, 'base64').length;
  return [
    ...(bytes > 0
      ? [invalidField('spec.caBundle', `${bytes} bytes`, 'local APIServices may not have a caBundle')]
      : []),
    ...(insecureSkipTLSVerify
      ? [invalidField('spec.insecureSkipTLSVerify', true, 'local APIServices may not have insecureSkipTLSVerify')]
      : []),
  ];
}

function serviceErrors({ service, caBundle = '', insecureSkipTLSVerify = false }: APIService['spec']) {
  const { namespace, name, port = 0 } = service ?? {};
  return [
    ...notEmpty('spec.service.namespace', namespace),
    ...notEmpty('spec.service.name', name),
    ...portNumberProblems(port).map((problem) =>
      invalidField('spec.service.port', port, `port is not valid: ${problem}`),
    ),
    ...(insecureSkipTLSVerify && caBundle !== ''
      ? [invalidField('spec.insecureSkipTLSVerify', true, 'may not be true if caBundle is present')]
      : []),
  ];
}

function validateService({ metadata, spec }: APIService): readonly FieldError[] {
  const { group = '', version = '', groupPriorityMinimum, versionPriority, service } = spec;
  const name = apiServiceName({ group, version });
  return [
    ...fixedNameErrors(metadata, name, `must be \`spec.version+"."+spec.group\`: ${JSON.stringify(name)}`),
    ...(group === '' && version !== 'v1'
      ? [requiredField('spec.group', 'only v1 may have an empty group and it better be legacy kube')]
      : []),
    ...(group === '' ? [] : requireFormat('spec.group', group, dnsSubdomainProblems)),
    ...invalidAll('spec.version', version, dns1035LabelProblems(version)),
    ...priorityErrors('spec.groupPriorityMinimum', groupPriorityMinimum, groupPriorityMax),
    ...priorityErrors('spec.versionPriority', versionPriority, versionPriorityMax),
    ...(service ? serviceErrors(spec) : localErrors(spec)),
  ];
}

function validateStatus({ status }: APIService): readonly FieldError[] {
  return checkEach(status?.conditions, 'status.conditions', (condition, path) =>
    statuses.includes(condition.status) ? [] : [notSupported(`${path}.status`, condition.status, statuses)],
  );
}

export function findAvailableCondition({ status }: APIService): APIServiceCondition | undefined {
  return status?.conditions?.find(({ type }) => type === 'Available');
}

/**
 * Returns the `Available` condition of a local APIService. A group that the API server serves itself is always
 * available.
 */
export function localAvailability(now: string | undefined): APIServiceCondition {
  return {
    type: 'Available',
    status: 'True',
    ...(now !== undefined && { lastTransitionTime: now }),
    reason: 'Local',
    message: 'Local APIServices are always available',
  };
}

function availabilityText(apiService: APIService): string {
  const { status = 'Unknown', reason = '' } = findAvailableCondition(apiService) ?? {};
  return status === 'True' || reason === '' ? status : `${status} (${reason})`;
}

export const apiServices = defineKind<APIService>({
  group: 'apiregistration.k8s.io',
  version: 'v1',
  kind: 'APIService',
  plural: 'apiservices',
  categories: ['api-extensions'],
  namespaced: false,
  model: loadModel('apiregistration/v1', 'APIService'),
  storagePrefix: '/registry/apiregistration.k8s.io/apiservices/',
  nameRule: pathSegmentProblems,
  takesPlainFinalizers: true,
  columns: [
    nameColumn,
    textColumn(
      {
        name: 'Service',
        description: 'The Service that serves the group version, or Local for the API server itself.',
      },
      ({ spec: { service } }) => (service ? `${service.namespace ?? ''}/${service.name ?? ''}` : 'Local'),
    ),
    textColumn(
      { name: 'Available', description: 'Whether the server of the group version is available.' },
      availabilityText,
    ),
    ageColumn,
  ],
  defaults(object) {
    const { service } = object.spec;
    if (!service || service.port !== undefined) return object;
    return { ...object, spec: { ...object.spec, service: { ...service, port: defaultPort } } };
  },
  validate: validateService,
  validateStatusUpdate: validateStatus,
  strategy: {
    allowUnconditionalUpdate: false,
    statusKeeps: [['metadata']],
    prepareForStatusUpdate: (object, old) =>
      withMetadata(withResetMetadata(object, old), { deletionTimestamp: object.metadata.deletionTimestamp }),
    prepareForCreate: (object) =>
      object.spec.service
        ? object
        : { ...object, status: { conditions: [localAvailability(object.metadata.creationTimestamp)] } },
  },
});
