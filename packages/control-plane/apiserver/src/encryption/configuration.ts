/**
 * Reads the EncryptionConfiguration of `--encryption-provider-config`, which selects the resources that are encrypted
 * in the store and the providers that encrypt them.
 */
import { type Schema, list, mapping, optional, text } from '@flotilla/base/schema';
import type { FileSource } from '../config/file-source.ts';
import { invalidConfiguration, readConfiguration } from '../config/files.ts';
import { type NamedSecret, type Provider, aesCbc, aesGcm, identity, createSecretboxProvider } from './providers.ts';

export interface EncryptionRule {
  /**
   * The resources that the rule applies to, such as `secrets`, `deployments.apps`, `*.apps`, or `*.*` for all
   * resources.
   */
  readonly resources: readonly string[];
  /** The rule's encryption providers. The first one encrypts new values, and all of them are tried for decryption. */
  readonly providers: readonly Provider[];
}

/** The encryption rules in order. The first rule that matches a resource applies. */
export type EncryptionRules = readonly EncryptionRule[];

interface Keys {
  readonly keys: readonly { readonly name: string; readonly secret: string }[];
}

interface ProviderChoice {
  readonly identity: object | undefined;
  readonly aesgcm: Keys | undefined;
  readonly aescbc: Keys | undefined;
  readonly secretbox: Keys | undefined;
}

const keys: Schema<Keys | undefined> = optional(
  mapping({
    keys: list(
      mapping({
        name: text(/^[^:]+$/, 'a name without colons'),
        secret: text(/^[A-Za-z0-9+/]+={0,2}$/, 'a secret in base64'),
      }),
      { min: 1, max: 1_000 },
    ),
  }),
);

const resourceName = /^(\*\.\*?|(\*\.)?[a-z0-9-]+(\.[a-z0-9-]+)*)$/;

const schema = mapping({
  apiVersion: text(/^apiserver\.config\.k8s\.io\/v1$/, 'apiserver.config.k8s.io/v1'),
  kind: text(/^EncryptionConfiguration$/, 'EncryptionConfiguration'),
  resources: list(
    mapping({
      resources: list(text(resourceName, 'a resource such as secrets, deployments.apps, *.apps or *.*'), {
        min: 1,
        max: 1_000,
      }),
      providers: list(
        mapping({
          identity: optional(mapping({})),
          aesgcm: keys,
          aescbc: keys,
          secretbox: keys,
        }),
        { min: 1, max: 100 },
      ),
    }),
    { min: 1, max: 1_000 },
  ),
});

/**
 * Reads and validates an EncryptionConfiguration file.
 * @throws OperatingError `INVALID_OPTIONS` if the file is unreadable or invalid.
 */
export async function readEncryption(path: string, source: FileSource): Promise<EncryptionRules> {
  const { resources } = await readConfiguration(path, schema, source);
  const named = resources.flatMap(({ resources: names }) => names);
  for (const [index, name] of named.entries()) {
    const earlier = named.slice(0, index).find((one) => standsFor(one, name));
    if (earlier !== undefined)
      throw invalidConfiguration(path, `${name} would have no effect: ${earlier} comes before it`);
  }
  return resources.map(({ resources: names, providers }) => ({
    resources: names,
    providers: providers.flatMap((choice) => providersOf(path, choice)),
  }));
}

/**
 * Returns true if a name or wildcard from the configuration matches a resource such as `secrets` or `deployments.apps`.
 * `*.` matches all resources of the core group.
 */
export function standsFor(name: string, resource: string): boolean {
  const group = resource.split('.').slice(1).join('.');
  return name === resource || name === `*.${group}` || name === '*.*';
}

function providersOf(path: string, choice: ProviderChoice): readonly Provider[] {
  const { aesgcm, aescbc, secretbox: boxes } = choice;
  if (Object.values(choice).filter((one) => one !== undefined).length !== 1) {
    throw invalidConfiguration(path, 'each provider is one of identity, aesgcm, aescbc and secretbox');
  }
  const made = (
    make: (secret: NamedSecret) => Provider,
    lengths: readonly number[],
    given: Keys,
  ): readonly Provider[] =>
    given.keys.map(({ name, secret: encoded }) => {
      const secret = Buffer.from(encoded, 'base64');
      if (lengths.includes(secret.length)) return make({ name, secret });
      throw invalidConfiguration(
        path,
        `the secret of ${name} must have ${lengths.join(', ')} bytes, not ${secret.length}`,
      );
    });
  if (aesgcm) return made(aesGcm, [16, 24, 32], aesgcm);
  if (aescbc) return made(aesCbc, [16, 24, 32], aescbc);
  return boxes ? made(createSecretboxProvider, [32], boxes) : [identity];
}
