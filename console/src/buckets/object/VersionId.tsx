/** A version's id, with a word on the one that S3 calls "null". */
export function VersionId({ id }: { id?: string | null }) {
  return (
    <>
      <span class="mono">{id}</span>
      {id === "null" && <span class="muted"> (stored without versioning)</span>}
    </>
  );
}
