/**
 * The input type of writes. The types of kinds describe objects as the server returns them, with their defaults. A manifest is what a
 * person writes, and the server decides whether it is complete (docs/decisions/manifests-are-partial.md).
 */
import type { KubeObject } from '@flotilla/api';

/**
 * An object of the kind `T` as it is written: every field below `apiVersion`, `kind` and `metadata` may be absent or null, and a
 * quantity may be a number (`cpu: 1`). Unknown fields and values of the wrong type do not compile.
 */
export type Manifest<T extends KubeObject> = ManifestValue<T> & {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: object;
};

/** A part of a manifest, such as `ManifestValue<Container>`. */
export type ManifestValue<T> = T extends readonly (infer Item)[]
  ? readonly ManifestValue<Item>[]
  : T extends object
    ? {
        readonly [Field in keyof T]?:
          | (Field extends QuantityField<T> ? QuantityValue<T[Field]> : ManifestValue<T[Field]>)
          | null
          | undefined;
      }
    : T;

/** The type of a field that holds one quantity, or a list or map of quantities, with numbers allowed. */
export type QuantityValue<T> = T extends string
  ? T | number
  : T extends readonly string[]
    ? readonly (string | number)[]
    : T extends Readonly<Record<string, string>>
      ? string extends keyof T
        ? Readonly<Record<string, string | number>>
        : ManifestValue<T>
      : ManifestValue<T>;

/**
 * The names of the fields that hold quantities. A `value` beside a `name`, `key` or `type` is a plain string, as in an environment
 * variable, except in the target of a metric.
 */
export type QuantityField<Parent> =
  | ('averageValue' extends keyof Parent
      ? 'value'
      : [keyof Parent & ('name' | 'key' | 'type')] extends [never]
        ? 'value'
        : never)
  | 'allocatable'
  | 'allocatedResources'
  | 'allocationMultiplier'
  | 'averageValue'
  | 'capacity'
  | 'consumedCapacity'
  | 'currentAverageValue'
  | 'currentValue'
  | 'default'
  | 'defaultRequest'
  | 'divisor'
  | 'hard'
  | 'limits'
  | 'max'
  | 'maximumVolumeSize'
  | 'maxLimitRequestRatio'
  | 'min'
  | 'overhead'
  | 'podFixed'
  | 'requests'
  | 'resources'
  | 'sizeLimit'
  | 'step'
  | 'targetAverageValue'
  | 'targetValue'
  | 'tolerance'
  | 'usage'
  | 'used'
  | 'validValues';
