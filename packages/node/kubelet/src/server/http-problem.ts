/** Defines the error for a request that cannot be served. Its status and message become the HTTP response. */
export class HttpProblem extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}
