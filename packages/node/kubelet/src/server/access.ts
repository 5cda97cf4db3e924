/** Decides who may call a kubelet, by delegated authentication and authorization. */
import type { IncomingMessage } from 'node:http';
import type { ApiClient } from '@flotilla/api-client';
import { anonymousUser, createDelegatedAccess } from '@flotilla/api-client/monitoring';
import { errorMessageOf, type Clock, type Logger } from '@flotilla/base';
import { HttpProblem } from './http-problem.ts';
import { rightsFor } from './request-rights.ts';

export type AuthorizationMode = 'Webhook' | 'AlwaysAllow';

export interface AccessOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** `Webhook`: the API server decides. `AlwaysAllow`: every authenticated client may do everything. */
  readonly authorizationMode: AuthorizationMode;
  /** Whether a client without any credential is `system:anonymous` instead of being refused. */
  readonly anonymousAuth: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface Access {
  /**
   * @throws HttpProblem 401 for an unknown client, 403 for a client without the right, 500 when the API server can't be
   * asked
   */
  check(request: IncomingMessage): Promise<void>;
}

export function createAccess(options: AccessOptions): Access {
  const { client, nodeName, authorizationMode, anonymousAuth, clock, logger } = options;
  const delegated = createDelegatedAccess(client, clock);

  const asked = async <T>(what: string, answer: Promise<T>): Promise<T> => {
    try {
      return await answer;
    } catch (error) {
      logger.warn('delegated authentication or authorization failed', { about: what, reason: errorMessageOf(error) });
      throw new HttpProblem(500, `${what} error: ${errorMessageOf(error)}`);
    }
  };

  return {
    async check(request) {
      const user = await asked('Authentication', delegated.authenticate(request));
      if (!user || (user === anonymousUser && !anonymousAuth)) throw new HttpProblem(401, 'Unauthorized');
      if (authorizationMode === 'AlwaysAllow') return;
      const { pathname: path } = new URL(request.url ?? '/', 'https://kubelet');
      const { verb, subresources } = rightsFor({ method: request.method ?? '', path });
      for (const subresource of subresources) {
        const resourceAttributes = { verb, version: 'v1', resource: 'nodes', subresource, name: nodeName };
        if (await asked('Authorization', delegated.allows(user, { resourceAttributes }))) return;
      }
      const who = `user=${user.username ?? ''}, verb=${verb}, resource=nodes`;
      throw new HttpProblem(403, `Forbidden (${who}, subresource(s)=[${subresources.join(' ')}])`);
    },
  };
}
