/** The error codes of the OCI distribution API, and their HTTP statuses. */
import { OperatingError } from '@flotilla/base';

const statuses = {
  BLOB_UNKNOWN: 404,
  BLOB_UPLOAD_INVALID: 416,
  BLOB_UPLOAD_UNKNOWN: 404,
  DENIED: 403,
  DIGEST_INVALID: 400,
  MANIFEST_BLOB_UNKNOWN: 400,
  MANIFEST_INVALID: 400,
  MANIFEST_UNKNOWN: 404,
  NAME_INVALID: 400,
  NAME_UNKNOWN: 404,
  SIZE_INVALID: 413,
  TOOMANYREQUESTS: 429,
  UNKNOWN: 500,
  UNSUPPORTED: 405,
} as const;

export class RegistryError extends OperatingError {
  readonly status: number;

  constructor(code: keyof typeof statuses, message: string) {
    super(code, message);
    this.status = statuses[code];
  }
}
