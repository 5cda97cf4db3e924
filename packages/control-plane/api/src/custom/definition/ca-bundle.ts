/** The CA bundle of a conversion webhook. Charts install a placeholder, which an injector replaces later. */
import { type FieldError, invalidField } from '../../field-error.ts';
import type { CustomResourceDefinition } from '../../object.ts';
import { findDefinitionCondition, isTrue } from './conditions.ts';

const bundleOf = ({ spec }: CustomResourceDefinition): string => spec.conversion?.webhook?.clientConfig?.caBundle ?? '';

/** Whether the bundle is there and has no certificate. Such a definition is not established. */
export function hasInvalidBundle(definition: CustomResourceDefinition): boolean {
  const bundle = bundleOf(definition);
  return bundle !== '' && !Buffer.from(bundle, 'base64').includes('-----BEGIN CERTIFICATE-----');
}

/** An established definition can't go back to a placeholder: its objects could not be converted any more. */
export function bundleErrors(
  definition: CustomResourceDefinition,
  old: CustomResourceDefinition,
): readonly FieldError[] {
  if (!isTrue(findDefinitionCondition(old, 'Established')) || hasInvalidBundle(old) || !hasInvalidBundle(definition))
    return [];
  const detail = 'unable to load root certificates: unable to parse bytes as PEM block';
  return [invalidField('spec.conversion.webhookClientConfig.caBundle', bundleOf(definition), detail)];
}
