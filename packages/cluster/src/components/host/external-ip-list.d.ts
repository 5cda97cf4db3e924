import { type ApiClient } from '@flotilla/api-client';
import type { Logger } from '@flotilla/base';
/** Idempotent. Several servers may call it at once. */
export declare function ensureExternalIpList(api: ApiClient, logger: Logger, signal?: AbortSignal): Promise<void>;
//# sourceMappingURL=external-ip-list.d.ts.map