/**
 * Hands the cluster's keys to a joining server. The first request binds the token to the random claim that it carries.
 * Later requests need the same claim, so an interrupted join can resume, and a token that leaks afterwards is useless.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  type Kind,
  type Secret,
  badRequest,
  configMaps,
  boundKeys,
  type ConfigMap,
  isReason,
  nodeIdentityPlace,
  nodes,
  secrets,
  serverTokenHash,
  parseServerToken,
  serverTokens,
  unauthorized,
} from '@flotilla/api';
import { errorCodeOf, isRecord } from '@flotilla/base';
import { type ServerKeyFiles, findServerToken } from '../authentication/server-tokens.ts';
import type { KnownObjects } from '../cache/known-objects.ts';
import { type Answer, type Exchange, jsonAnswer } from '../http/exchange.ts';
import { buildMergePatchWrite } from '../registry/own-writes.ts';
import type { Registry } from '../registry/registry.ts';
import { systemContext } from '../registry/request.ts';
import { plainFailure } from '../request/failure.ts';

interface Dependencies {
  readonly registry: Registry;
  readonly objects: KnownObjects;
}

interface Claim {
  readonly node: string;
  readonly claimHash: string;
}

export function serverKeysHandler(
  files: ServerKeyFiles,
  dependencies: Dependencies,
): (exchange: Exchange) => Promise<Answer> {
  return async (exchange) => {
    const { user, impersonator, signal } = exchange;
    // The token itself is checked, because a name and a group can be put into a certificate, or impersonated.
    const token = exchange.request.headers.authorization?.replace(/^Bearer +/i, '') ?? '';
    const [, id] = serverTokens.form.exec(token) ?? [];
    const secret = id === undefined ? undefined : findServerToken(dependencies.objects, id);
    const known = secret && parseServerToken(secret);
    if (
      !secret ||
      known?.hash !== serverTokenHash(token) ||
      impersonator ||
      !user.groups.includes(serverTokens.group)
    ) {
      throw unauthorized();
    }
    const claim = claimOf(await exchange.readBody());
    if (!known.usedBy) await bindToken(secret, claim, dependencies, signal);
    else if (known.usedBy.claimHash !== claim.claimHash) throw alreadyUsed(`node "${known.usedBy.node}"`);
    return jsonAnswer(200, await readKeys(files), { 'cache-control': 'no-store' });
  };
}

function alreadyUsed(by: string): Error {
  return plainFailure(403, `the token was already used by ${by}`);
}

/** @throws ApiError BadRequest */
function claimOf(body: Buffer): Claim {
  let asked: unknown;
  try {
    asked = JSON.parse(body.toString());
  } catch (error) {
    throw badRequest('the body is not JSON', error);
  }
  const { node, claim } = isRecord(asked) ? asked : {};
  if (typeof node === 'string' && /^[a-z0-9.-]{1,253}$/.test(node) && typeof claim === 'string' && claim.length >= 32) {
    return { node, claimHash: serverTokenHash(claim) };
  }
  throw badRequest('the body must have "node", a node name, and "claim", at least 32 random characters');
}

/** @throws ApiError 409 for a name that is taken, which leaves the token unused; 403 if another machine was faster */
async function bindToken(
  secret: Secret,
  { node, claimHash }: Claim,
  { registry, objects }: Dependencies,
  signal: AbortSignal,
): Promise<void> {
  await objects.renew([nodes, configMaps], signal);
  const identity = objects.find({ kind: configMaps, ...nodeIdentityPlace(node) }) as ConfigMap | undefined;
  if (objects.find({ kind: nodes, namespace: '', name: node }) || boundKeys(identity, undefined, 'client').length > 0) {
    throw plainFailure(409, `the node name "${node}" is taken`);
  }
  const { namespace = '', name, resourceVersion } = secret.metadata;
  const patch = { metadata: { resourceVersion }, stringData: { 'used-by': node, 'claim-hash': claimHash } };
  try {
    await registry.write(
      buildMergePatchWrite({ kind: secrets as unknown as Kind, namespace, name }, patch),
      systemContext(signal),
    );
  } catch (error) {
    throw isReason(error, 'Conflict') ? alreadyUsed('another machine') : error;
  }
}

async function readKeys({ directory, names }: ServerKeyFiles): Promise<Record<string, string>> {
  const keys: Record<string, string> = {};
  for (const name of names) {
    try {
      keys[name] = await readFile(join(directory, name), 'utf8');
    } catch (error) {
      if (errorCodeOf(error) !== 'ENOENT') throw error;
    }
  }
  return keys;
}
