/** The Jobs screen: the jobs of every queue in one list. */

import type { VNode } from "preact";
import { defaultJobState, describeWork, sumCounts } from "../../src/contract/text/queue-text.ts";
import { noTenant } from "../../src/core/model/ids.ts";
import { type ScreenView, Title } from "../components.tsx";
import { callApi } from "../connection.ts";
import { usePageState } from "../live.ts";
import { JobList } from "../queues/job-list.tsx";

/** Route: `#/jobs?state=dead&q=…`. */
export async function jobsScreen(): Promise<ScreenView> {
  const counts = sumCounts(await callApi("queue.list", { tenant: noTenant }));
  const content = (
    <>
      <JobsTitle counts={counts} />
      <JobList defaultState={defaultJobState(counts, undefined)} />
    </>
  );
  return { title: "Jobs", content };
}

function JobsTitle({ counts }: { readonly counts: ReturnType<typeof sumCounts> }): VNode {
  return <Title name="Jobs" description={describeWork(counts, usePageState().isLive)} />;
}
