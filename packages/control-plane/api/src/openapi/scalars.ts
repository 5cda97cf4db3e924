/**
 * The OpenAPI schemas of scalar types. Most scalars are published inline. The types in `namedScalars` are published as
 * named definitions, under the same names as in Kubernetes.
 */
import type { ScalarType } from '../schema/schema.ts';

type NamedScalar = 'quantity' | 'intOrString' | 'time' | 'microTime';

export const plainScalars = {
  string: { type: 'string' },
  bytes: { type: 'string', format: 'byte' },
  boolean: { type: 'boolean' },
  int32: { type: 'integer', format: 'int32' },
  int64: { type: 'integer', format: 'int64' },
  double: { type: 'number', format: 'double' },
  duration: { type: 'string' },
  raw: { type: 'object' },
} as const satisfies Readonly<Record<Exclude<ScalarType, NamedScalar>, object>>;

export interface ScalarDefinition {
  readonly name: string;
  readonly description: string;
  /** The JSON types that are accepted for this scalar. */
  readonly types: readonly ('string' | 'number' | 'integer')[];
  readonly format?: string;
}

export const namedScalars: Readonly<Record<NamedScalar, ScalarDefinition>> = {
  quantity: {
    name: 'io.k8s.apimachinery.pkg.api.resource.Quantity',
    description: 'A number with a unit suffix, such as 500m, 64Mi or 1e3.',
    types: ['string', 'number'],
  },
  intOrString: {
    name: 'io.k8s.apimachinery.pkg.util.intstr.IntOrString',
    description: 'An integer, or a string such as a percentage or the name of a port.',
    types: ['integer', 'string'],
    format: 'int-or-string',
  },
  time: {
    name: 'io.k8s.apimachinery.pkg.apis.meta.v1.Time',
    description: 'An RFC 3339 timestamp with second precision.',
    types: ['string'],
    format: 'date-time',
  },
  microTime: {
    name: 'io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime',
    description: 'An RFC 3339 timestamp with microsecond precision.',
    types: ['string'],
    format: 'date-time',
  },
};

export function isNamedScalar(type: ScalarType): type is NamedScalar {
  return type in namedScalars;
}
