/**
 * The validation and the write strategy for the custom resources of one CRD version. They determine which objects may
 * be stored, and how a create or update modifies them.
 */
import type { FieldError } from '../../field-error.ts';
import { invalidField } from '../../field-error.ts';
import type { CustomResourceDefinitionVersion, CustomResourceSubresourceScale, KubeObject } from '../../object.ts';
import { deepEqual, freshMetadata, metadataFromOld, withMetadata, withOldMetadata } from '../../object-rules.ts';
import type { Strategy } from '../../resource.ts';
import { validateMetadata, validateMetadataUpdate } from '../../validation/metadata.ts';
import { dnsSubdomainProblems, pathSegmentProblems } from '../../validation/names.ts';
import { wholeValue } from '../json.ts';
import { type JsonSchema, fieldSchema } from '../schema/json-schema.ts';
import { valueErrors } from '../value/check-value.ts';
import { embeddedErrors } from '../value/embedded.ts';
import { listErrors } from '../value/list-rules.ts';
import { desiredCountErrors, reportedCountErrors } from './scale.ts';

type WithStatus = KubeObject & { readonly status?: unknown };

function withStatusOf<T extends KubeObject>(object: T, { status }: WithStatus): T {
  const { status: _, ...others } = object as WithStatus;
  return { ...others, ...(status !== undefined && { status }) } as unknown as T;
}

const nothing = {} as WithStatus;

function sameContent(a: KubeObject, b: KubeObject): boolean {
  return deepEqual({ ...a, metadata: undefined }, { ...b, metadata: undefined });
}

export function customStrategy({ subresources }: CustomResourceDefinitionVersion): Strategy {
  const hasStatus = subresources?.status !== undefined;
  return {
    allowUnconditionalUpdate: false,
    allowCreateOnUpdate: false,
    ttlSeconds: undefined,
    dependents: 'deleted',
    deleteAnswer: 'status',
    gracePeriodSeconds: () => undefined,
    dropDisabledFields: (object) => object,
    prepareForDelete: (object) => object,
    prepareForCreate: (object) => freshMetadata(hasStatus ? withStatusOf(object, nothing) : object, 1),
    prepareForUpdate(object, old) {
      const kept = metadataFromOld(hasStatus ? withStatusOf(object, old) : object, old);
      const { generation = 1 } = old.metadata;
      return withMetadata(kept, { generation: sameContent(kept, old) ? generation : generation + 1 });
    },
    prepareForStatusUpdate: (object, old) =>
      withOldMetadata({ ...withStatusOf(old, object), metadata: object.metadata }, old),
  };
}

/**
 * The error types that prevent CEL validation rules from running, because the value may not have the types that the
 * rules expect.
 */
const blocking: readonly FieldError['type'][] = [
  'FieldValueNotSupported',
  'FieldValueRequired',
  'FieldValueTooLong',
  'FieldValueTooMany',
  'FieldValueTypeInvalid',
];

/**
 * A function that evaluates a schema's CEL rules (`x-kubernetes-validations`) and returns the violations. It is called
 * only for a well-formed value. `old` is the object that the write replaces.
 */
export interface RuleCheck {
  (value: KubeObject, old: KubeObject | undefined): readonly FieldError[];
}

const notChecked =
  'some validation rules were not checked because the object was invalid; correct the existing errors to complete validation';

export interface CustomRules {
  validate(object: KubeObject): readonly FieldError[];
  validateUpdate(object: KubeObject, old: KubeObject): readonly FieldError[];
  validateStatusUpdate(object: KubeObject, old: KubeObject): readonly FieldError[];
}

/**
 * Creates the validation functions for the custom resources of one CRD version.
 * @param checkRules evaluates the schema's CEL rules, or is undefined if the schema has none
 */
export function customRules({
  schema,
  scale,
  namespaced,
  checkRules,
}: {
  readonly schema: JsonSchema;
  readonly scale: CustomResourceSubresourceScale | undefined;
  readonly namespaced: boolean;
  readonly checkRules: RuleCheck | undefined;
}): CustomRules {
  const metadataRules = { namespaced, nameRule: dnsSubdomainProblems, takesPlainFinalizers: true };
  const updateRules = { ...metadataRules, nameRule: pathSegmentProblems };

  const withRules = (
    errors: readonly FieldError[],
    object: KubeObject,
    old: KubeObject | undefined,
  ): readonly FieldError[] => {
    if (!checkRules) return errors;
    if (errors.some(({ type }) => blocking.includes(type)))
      return [...errors, invalidField(wholeValue, null, notChecked)];
    return [...errors, ...checkRules(object, old)];
  };
  /** Returns the errors for duplicate list items, but ignores them if the old object already had such errors. */
  const newListErrors = (object: KubeObject, old: KubeObject): readonly FieldError[] => {
    const errors = listErrors(object, schema);
    return errors.length > 0 && listErrors(old, schema).length > 0 ? [] : errors;
  };

  return {
    validate(object) {
      const errors = [
        ...validateMetadata(object.metadata, metadataRules),
        ...valueErrors(object, schema),
        ...desiredCountErrors(object, scale),
        ...reportedCountErrors(object, scale),
        ...embeddedErrors(object, schema),
        ...listErrors(object, schema),
      ];
      return withRules(errors, object, undefined);
    },
    validateUpdate(object, old) {
      const errors = [
        ...validateMetadataUpdate(object.metadata, old.metadata, updateRules),
        ...valueErrors(object, schema, { before: old }),
        ...desiredCountErrors(object, scale),
        ...reportedCountErrors(object, scale),
        ...embeddedErrors(object, schema),
        ...newListErrors(object, old),
      ];
      return withRules(errors, object, old);
    },
    validateStatusUpdate(object, old) {
      const status = fieldSchema(schema, 'status');
      const { status: value } = object as WithStatus;
      // For validation ratcheting, Kubernetes treats an absent old status as null.
      const before = (old as WithStatus).status ?? null;
      const errors = [
        ...validateMetadataUpdate(object.metadata, old.metadata, updateRules),
        ...(status && value !== undefined ? valueErrors(value, status, { path: 'status', before }) : []),
        ...reportedCountErrors(object, scale),
        ...newListErrors(object, old),
      ];
      return withRules(errors, object, old);
    },
  };
}
