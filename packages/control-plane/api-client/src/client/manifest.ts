/**
 * Defines `Manifest`, the input type of writes. Types such as `Pod` describe an object as the server returns it, with
 * defaults filled in. A manifest is the partial object that a person writes, and the server validates whether it is
 * complete.
 */
import type { KubeObject } from '@flotilla/api';

/**
 * An object of kind `T` as a user writes it. Apart from `apiVersion`, `kind` and `metadata`, every field may be absent
 * or null, and a quantity may be a number (`cpu: 1`). Unknown fields and values of the wrong type do not compile.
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
 * The names of the fields that hold quantities. A field named `value` is a plain string, not a quantity, if it has a
 * sibling field `name`, `key` or `type` (as in an environment variable). The exception is a metric target, whose
 * `value` is a quantity.
 */
export type QuantityField<Parent> =
  | ('averageValue' extends keyof Parent
      ? 'value'
      : [keyof Parent & ('name' | 'key' | 'type')] extends [never]
        ? 'value'
        : never)
  | 'allocatable'
  | 'allocatedResources'
  | 'averageValue'
  | 'capacity'
  | 'capacityMultiplier'
  | 'consumedCapacity'
  | 'currentAverageValue'
  | 'currentValue'
  | 'default'
  | 'defaultRequest'
  | 'deviceMultiplier'
  | 'divisor'
  | 'hard'
  | 'limits'
  | 'max'
  | 'maximumVolumeSize'
  | 'maxLimitRequestRatio'
  | 'min'
  | 'overhead'
  | 'perContainer'
  | 'perPod'
  | 'podFixed'
  | 'quantity'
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
