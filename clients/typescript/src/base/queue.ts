/** Runs steps one after the other. A step runs even if the step before it has failed. */
export class StepQueue {
  /** Is fulfilled when all steps so far have ended. */
  tail: Promise<unknown> = Promise.resolve();

  /** `onError` runs before the next step. */
  add<T>(step: () => Promise<T>, onError: (error: unknown) => unknown = () => undefined): Promise<T> {
    const result = this.tail.then(step);
    this.tail = result.catch(onError);
    return result;
  }
}
