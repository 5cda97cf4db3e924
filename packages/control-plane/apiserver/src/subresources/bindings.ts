/** Handles the `pods/binding` subresource and the older `bindings` resource, which assign a pod to a node. */
import {
  type Binding,
  matchToRequestUrl,
  bindingModel,
  bodyType,
  decodeBody,
  invalidObject,
  pods,
  requiredField,
} from '@flotilla/api';
import { jsonType } from '../http/exchange.ts';
import type { Registry } from '../registry/registry.ts';
import { type SubresourceHandler, type SubresourceHandlers, success } from './dispatch.ts';

const bindingType = bodyType('v1', 'Binding', bindingModel);

export function bindingHandlers(registry: Registry): SubresourceHandlers {
  const handler = (subresource: string): SubresourceHandler => ({
    async create(place, body, context, fieldManager) {
      const { object: sent, strictProblems } = decodeBody<Binding>(bindingType, body, context.fieldValidation);
      for (const problem of strictProblems) context.warn(problem);
      const object = matchToRequestUrl(sent, place);
      const target = { ...place, name: object.metadata.name };
      if (target.name === '') throw invalidObject(place.kind, '', [requiredField('metadata.name', 'name is required')]);
      const order = { operation: 'CREATE', target, subresource, object, bodyType: bindingType } as const;
      const admitted = await registry.admit(order, context, (binding) => binding);
      await registry.write(
        {
          operation: 'create',
          target: { ...target, kind: pods },
          subresource: 'binding',
          body,
          decoded: admitted === object ? object : matchToRequestUrl(admitted, target),
          contentType: jsonType,
          fieldManager,
          force: false,
        },
        { ...context, isConsequence: true },
      );
      return success;
    },
  });
  return { 'bindings/': handler(''), 'pods/binding': handler('binding') };
}
