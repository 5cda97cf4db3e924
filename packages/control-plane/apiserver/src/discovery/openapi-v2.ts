/**
 * Serves `/openapi/v2`, a single document that describes all APIs, as JSON or protobuf. It is generated on the first
 * request. kubectl before 1.29 uses it for validation, and newer versions request it only as a fallback for OpenAPI v3.
 */
import { type Kind, type OpenApiV2Document, loadDescriptions, notAcceptable, openApiV2Document } from '@flotilla/api';
import { type Answer, type Exchange, jsonType } from '../http/exchange.ts';
import { type MediaType, isJson, parseAccept } from '../http/negotiate.ts';
import { runInSteps } from '../request/scheduler.ts';
import { type Document, documentAnswer, joinDocument, largeJsonDocument } from './document.ts';
import { type PublishedElsewhere, mergedOpenApiV2 } from '../aggregation/merged-openapi-v2.ts';

/**
 * The protobuf media types that clients request. The older spelling contains `@`, which is not valid in a media type.
 * Like kube-apiserver, this server always responds with the dot spelling.
 */
const askedProtobufTypes = [
  'application/com.github.proto-openapi.spec.v2@v1.0+protobuf',
  'application/com.github.proto-openapi.spec.v2.v1.0+protobuf',
];
const protobufType = 'application/com.github.proto-openapi.spec.v2.v1.0+protobuf';

/**
 * Serves the OpenAPI v2 document.
 * @param elsewhere the specs of the aggregated servers. Pass the same array while they are unchanged, because a
 *   different array regenerates the document.
 */
export type OpenApiV2 = (exchange: Exchange, elsewhere: readonly PublishedElsewhere[]) => Promise<Answer>;

export function createOpenApiV2(kinds: readonly Kind[]): OpenApiV2 {
  let json: Promise<Document> | undefined;
  let protobuf: Promise<Document> | undefined;
  let joined: readonly PublishedElsewhere[] = [];

  const makeContent = async (): Promise<OpenApiV2Document> => {
    const others = joined;
    return mergedOpenApiV2(await runInSteps(openApiV2Document(kinds, await loadDescriptions())), others);
  };
  const makeJson = async (): Promise<Document> => runInSteps(largeJsonDocument(await makeContent()));
  const makeProtobuf = async (): Promise<Document> => {
    const { encodeOpenApiV2 } = await import('./openapi-v2-protobuf.ts');
    return runInSteps(joinDocument(await runInSteps(encodeOpenApiV2(await makeContent()))));
  };

  return async (exchange, elsewhere) => {
    if (elsewhere !== joined) [joined, json, protobuf] = [elsewhere, undefined, undefined];
    for (const accepted of parseAccept(exchange.request.headers.accept)) {
      if (isJson(accepted)) return documentAnswer(await (json ??= makeJson()), exchange);
      if (isProtobuf(accepted)) return documentAnswer(await (protobuf ??= makeProtobuf()), exchange, protobufType);
    }
    throw notAcceptable([jsonType, protobufType]);
  };
}

function isProtobuf({ type }: MediaType): boolean {
  return askedProtobufTypes.includes(type);
}
