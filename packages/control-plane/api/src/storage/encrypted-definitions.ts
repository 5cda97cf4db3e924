/** Tells which custom resources are encrypted at rest like Secrets. */
import { encryptAnnotation } from '../metadata-keys.ts';

/**
 * The definitions that 0.2.0 stored without the annotation, although it encrypted their objects. Their add-on may be
 * off, and then never updates them.
 */
const storedWithoutAnnotation =
  /^(manifests|descriptions|helmreleases|localizations|globalizations)\.apps\.clusternet\.io$/;

export function isEncryptedLikeSecrets(definition: {
  readonly metadata: { readonly name: string; readonly annotations?: Readonly<Record<string, string>> | undefined };
}): boolean {
  const { name, annotations } = definition.metadata;
  return annotations?.[encryptAnnotation] === 'true' || storedWithoutAnnotation.test(name);
}
