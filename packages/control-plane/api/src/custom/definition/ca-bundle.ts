/**
 * Validates the CA bundle of a CRD's conversion webhook. Helm charts often install a placeholder bundle, which a CA
 * injector replaces later.
 */
import { type FieldError, invalidField } from '../../field-error.ts';
import type { CustomResourceDefinition } from '../../object.ts';
import { findDefinitionCondition, isTrue } from './conditions.ts';

const bundleOf = ({ spec }: CustomResourceDefinition): string => spec.conversion?.webhook?.clientConfig?.caBundle ?? '';

/**
 * Returns true if the CA bundle is set but contains no certificate. A CRD with such a bundle does not become
 * Established.
 */
export function hasInvalidBundle(definition: CustomResourceDefinition): boolean {
  const bundle = bundleOf(definition);
  return bundle !== '' && !Buffer.from(bundle, 'base64').includes('-----BEGIN CERTIFICATE-----');
}

/**
 * Rejects an update that replaces the valid CA bundle of an established CRD with an invalid one, because the CRD's
 * objects could then no longer be converted.
 */
export function bundleErrors(
  definition: CustomResourceDefinition,
  old: CustomResourceDefinition,
): readonly FieldError[] {
  if (!isTrue(findDefinitionCondition(old, 'Established')) || hasInvalidBundle(old) || !hasInvalidBundle(definition))
    return [];
  const detail = 'unable to load root certificates: unable to parse bytes as PEM block';
  return [invalidField('spec.conversion.webhookClientConfig.caBundle', bundleOf(definition), detail)];
}
