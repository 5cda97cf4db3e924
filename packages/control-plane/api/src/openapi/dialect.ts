/**
 * Builds the parts of a kind's OpenAPI paths that are the same in v2 and v3. A `Dialect` supplies the version-specific
 * parts.
 */
import type { Kind } from '../kind.ts';
import { type Operation, type Parameter, type PathItem, buildPathItems } from './operations.ts';

export interface Dialect<WrittenParameter> {
  parameter(parameter: Parameter): WrittenParameter;
  /** Returns the fields of an operation that describe its request. */
  request(operation: Operation): object;
  /** Returns the fields of a successful response that describe its body. */
  answer(operation: Operation): object;
}

export function pathsIn<WrittenParameter>(
  dialect: Dialect<WrittenParameter>,
  kind: Kind,
): Readonly<Record<string, { readonly parameters: readonly WrittenParameter[] }>> {
  const itemOf = ({ operations, parameters }: PathItem) => ({
    ...Object.fromEntries(operations.map((operation) => [operation.method, operationIn(dialect, operation)])),
    parameters: parameters.map(dialect.parameter),
  });
  return Object.fromEntries(Object.entries(buildPathItems(kind)).map(([path, item]) => [path, itemOf(item)]));
}

function operationIn(dialect: Dialect<unknown>, operation: Operation): object {
  const { action, gvk, tag, id, description } = operation;
  const ok = { description: 'OK', ...dialect.answer(operation) };
  return {
    tags: [tag],
    description,
    operationId: id,
    ...dialect.request(operation),
    responses: {
      '200': ok,
      ...(action === 'post' && { '201': { ...ok, description: 'Created' } }),
      '401': { description: 'Unauthorized' },
    },
    'x-kubernetes-action': action,
    'x-kubernetes-group-version-kind': gvk,
  };
}
