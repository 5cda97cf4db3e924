/**
 * Converts a CustomResourceDefinition from `v1beta1`, the version in which kube-apiserver still stores it, to `v1`. In
 * `v1beta1`, settings shared by all versions appear once at the top of the spec, so they are copied into each version.
 * The result is undecoded JSON, from which the decoder later drops the old fields.
 */
import { isRecord } from '@flotilla/base';

type Json = Readonly<Record<string, unknown>>;

const recordOf = (value: unknown): Json => (isRecord(value) ? value : {});
const recordsOf = (value: unknown): readonly Json[] => (Array.isArray(value) ? value.map(recordOf) : []);

export function definitionFromV1beta1(definition: Json): Json {
  const spec = recordOf(definition['spec']);
  const listed = recordsOf(spec['versions']);
  const versions = listed.length > 0 ? listed : [{ name: spec['version'], served: true, storage: true }];
  return {
    ...definition,
    apiVersion: 'apiextensions.k8s.io/v1',
    spec: {
      ...spec,
      versions: versions.map((version) => withShared(version, spec)),
      conversion: conversionOf(recordOf(spec['conversion'])),
      preserveUnknownFields: spec['preserveUnknownFields'] ?? true,
    },
  };
}

function withShared(version: Json, spec: Json): Json {
  const columns = recordsOf(version['additionalPrinterColumns'] ?? spec['additionalPrinterColumns']);
  return {
    ...version,
    schema: version['schema'] ?? spec['validation'],
    subresources: version['subresources'] ?? spec['subresources'],
    selectableFields: version['selectableFields'] ?? spec['selectableFields'],
    additionalPrinterColumns: columns.map((column) => ({ ...column, jsonPath: column['JSONPath'] })),
  };
}

function conversionOf({ strategy = 'None', webhookClientConfig: clientConfig, conversionReviewVersions }: Json): Json {
  return clientConfig === undefined ? { strategy } : { strategy, webhook: { clientConfig, conversionReviewVersions } };
}
