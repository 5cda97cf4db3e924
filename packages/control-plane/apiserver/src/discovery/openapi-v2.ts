/**
 * `/openapi/v2`: one document about everything, as JSON or as protobuf, made when first asked for. kubectl before 1.29
 * validates from it; newer ones ask for it only where v3 tells them nothing.
 */
import { type Kind, type OpenApiV2Document, loadDescriptions, notAcceptable, openApiV2Document } from '@flotilla/api';
import { type Answer, type Exchange, jsonType } from '../http/exchange.ts';
import { type MediaType, isJson, parseAccept } from '../http/negotiate.ts';
import { type Document, documentAnswer, createDocument, jsonDocument } from './document.ts';
import { type PublishedElsewhere, mergedOpenApiV2 } from '../aggregation/merged-openapi-v2.ts';

/** Clients ask with `@`, which is not valid in a media type, or with a dot; kube-apiserver answers both with a dot. */
const askedProtobufTypes = [
  'application/com.github.proto-openapi.spec.v2@v1.0+protobuf',
  'application/com.github.proto-openapi.spec.v2.v1.0+protobuf',
];
const protobufType = 'application/com.github.proto-openapi.spec.v2.v1.0+protobuf';

/** @param elsewhere what aggregated servers publish: the same value again while nothing has changed. */
export type OpenApiV2 = (exchange: Exchange, elsewhere: readonly PublishedElsewhere[]) => Promise<Answer>;

export function createOpenApiV2(kinds: readonly Kind[]): OpenApiV2 {
  let json: Promise<Document> | undefined;
  let protobuf: Promise<Document> | undefined;
  let joined: readonly PublishedElsewhere[] = [];

  const makeContent = async (): Promise<OpenApiV2Document> => {
    const others = joined;
    return mergedOpenApiV2(openApiV2Document(kinds, await loadDescriptions()), others);
  };
  const makeJson = async (): Promise<Document> => jsonDocument(await makeContent());
  const makeProtobuf = async (): Promise<Document> => {
    const { encodeOpenApiV2 } = await import('./openapi-v2-protobuf.ts');
    return createDocument(encodeOpenApiV2(await makeContent()));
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
