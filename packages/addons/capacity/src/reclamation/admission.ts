/**
 * Defines a ValidatingAdmissionPolicy for pods that request batch resources. It keeps those pods in the BestEffort QoS
 * class, which the kernel throttles and OOM-kills first, and requires limits that equal their batch requests.
 */
import { batchResources, productionPriority } from '@flotilla/api';

const names = `['${batchResources.cpu}', '${batchResources.memory}']`;
const containers = '(object.spec.containers + object.spec.?initContainers.orValue([]))';
// Checking only the requests is enough, because the API server defaults a missing request to the limit.
const requestsAnyOf = (list: string): string =>
  `${containers}.exists(c, ${list}.exists(name, c.?resources.?requests[?name].hasValue()))`;
const metadata = { name: 'batch-pods.flotilla.dev' };

export const batchPolicy = {
  metadata,
  spec: {
    failurePolicy: 'Fail',
    matchConstraints: {
      resourceRules: [{ operations: ['CREATE'], apiGroups: [''], apiVersions: ['v1'], resources: ['pods'] }],
    },
    matchConditions: [{ name: 'is-batch', expression: requestsAnyOf(names) }],
    validations: [
      {
        expression: `${containers}.all(c, ${names}.all(name, c.?resources.?limits[?name].hasValue()
          && sign(quantity(c.resources.limits[name])) > 0 && quantity(c.resources.limits[name]) == quantity(c.resources.requests[name])))`,
        message: `each container of a batch pod must have positive limits for ${batchResources.cpu} and ${batchResources.memory}, and any requests for them must equal the limits`,
      },
      {
        expression: `${containers}.all(c, !c.?resources.?limits[?'${batchResources.cpu}'].orValue('').endsWith('m'))`,
        message: `${batchResources.cpu} is measured in millicores: half a core is 500, not 500m`,
      },
      {
        expression: `!has(object.spec.resources) && !${requestsAnyOf("['cpu', 'memory']")}`,
        message: "a batch pod must not have requests or limits of cpu or memory, not even from a LimitRange's defaults",
      },
      {
        expression: `object.spec.?priority.orValue(0) < ${productionPriority}`,
        message: `batch resources can be taken back at any time, so a production pod (priority ${productionPriority} or more) must request cpu and memory`,
      },
    ],
  },
};

export const batchBinding = { metadata, spec: { policyName: metadata.name, validationActions: ['Deny'] } };
