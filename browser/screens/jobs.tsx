/** The Jobs screen: the jobs of every queue in one list. */

import { defaultJobState, describeWork, sumCounts } from "../../src/contract/text/queue-text.ts";
import { noTenant } from "../../src/core/model/ids.ts";
import { type ScreenView, Title } from "../components.tsx";
import { callApi, connection } from "../connection.ts";
import { JobList } from "../queues/job-list.tsx";

/** Route: `#/jobs?state=dead&q=…`. */
export async function jobsScreen(): Promise<ScreenView> {
  const counts = sumCounts(await callApi("queue.list", { tenant: noTenant }));
  const content = (
    <>
      <Title name="Jobs" description={describeWork(counts, connection.pulse?.isLive === true)} />
      <JobList defaultState={defaultJobState(counts, undefined)} />
    </>
  );
  return { title: "Jobs", content };
}
