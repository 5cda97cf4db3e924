/**
 * Defines a MutatingAdmissionPolicy that applies the recommended resources to each new pod, replacing the admission
 * webhook of the upstream Vertical Pod Autoscaler. Its parameters are the VerticalPodAutoscalers in the pod's
 * namespace. ResourceQuotas and LimitRanges validate the pod after this mutation. The CEL expressions mirror the
 * functions `podTargetKeys` and `sizedTo`.
 */
import { batchResources } from '@flotilla/api';
import { mebibyte } from '../resources.ts';
import { verticalPodAutoscalers } from './autoscaler.ts';

const { apiVersion, kind, plural, group } = verticalPodAutoscalers;

const conditions = {
  'has-recommendation': `params.?status.?recommendation.?containerRecommendations.hasValue()
    && params.spec.?updatePolicy.?updateMode.orValue('') != 'Off'`,
  'is-target': `object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false) && [params.spec.targetRef].exists(ref,
    owner.kind == ref.kind && owner.name == ref.name
    || owner.kind == 'ReplicaSet' && ref.kind == 'Deployment'
      && owner.name == ref.name + '-' + object.metadata.?labels[?'pod-template-hash'].orValue('')
    || owner.kind == 'Job' && ref.kind == 'CronJob'
      && owner.name.startsWith(ref.name) && owner.name.substring(size(ref.name)).matches('^-[0-9]{8,}$')))`,
  'is-sized-by-container': `!has(object.spec.resources)
    && !object.spec.containers.exists(c, c.?resources.?limits[?'${batchResources.cpu}'].hasValue())`,
};

const variables = {
  policies: 'params.spec.?resourcePolicy.?containerPolicies.orValue([])',
  // One entry per container that has a recommendation. `ratios` holds limit ÷ request for each resource whose limit is
  // scaled along with its request.
  containers: `object.spec.containers.map(c, params.status.recommendation.containerRecommendations.filter(r, r.containerName == c.name).map(r, {
    'name': dyn(c.name),
    'target': dyn(r.target.transformMap(name, amount, string(amount))),
    'limits': dyn(c.?resources.?limits.orValue({})),
    'ratios': dyn(c.?resources.?limits.orValue({}).transformMap(name, limit,
      name in r.target && sign(quantity(c.resources.requests[name])) > 0
        && (variables.policies.filter(p, p.containerName == c.name) + variables.policies.filter(p, p.containerName == '*'))[?0]
          .?controlledValues.orValue('') != 'RequestsOnly',
      quantity(limit).asApproximateFloat() / quantity(c.resources.requests[name]).asApproximateFloat()))
  })).flatten()`,
};

const mutation = `Object{spec: Object.spec{containers: variables.containers.map(c, Object.spec.containers{
  name: c.name,
  resources: Object.spec.containers.resources{
    requests: c.target.transformMap(name, target,
      name in c.limits && !(name in c.ratios) && quantity(c.limits[name]).isLessThan(quantity(target)) ? c.limits[name] : target),
    limits: c.ratios.transformMap(name, ratio, ratio == 1.0 ? c.target[name] : name == 'cpu'
      ? string(int(quantity(c.target[name]).asApproximateFloat() * ratio * 1000.0 + 0.001)) + 'm'
      : [int(quantity(c.target[name]).asApproximateFloat() * ratio + 0.001)]
        .map(bytes, bytes % ${mebibyte} == 0 ? string(bytes / ${mebibyte}) + 'Mi' : string(bytes))[0])
  }
})}}`;

const named = (expressions: Record<string, string>) =>
  Object.entries(expressions).map(([name, expression]) => ({ name, expression }));
const metadata = { name: `${plural}.${group}` };

export const sizingPolicy = {
  metadata,
  spec: {
    // Ignore policy failures, because creating the pod with its template's resources is better than rejecting it.
    failurePolicy: 'Ignore',
    reinvocationPolicy: 'Never',
    paramKind: { apiVersion, kind },
    matchConstraints: {
      resourceRules: [{ operations: ['CREATE'], apiGroups: [''], apiVersions: ['v1'], resources: ['pods'] }],
    },
    matchConditions: named(conditions),
    variables: named(variables),
    mutations: [{ patchType: 'ApplyConfiguration', applyConfiguration: { expression: mutation } }],
  },
};

export const sizingBinding = {
  metadata,
  spec: { policyName: metadata.name, paramRef: { selector: {}, parameterNotFoundAction: 'Allow' } },
};
