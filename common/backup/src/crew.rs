//! Tasks that go on side by side, a few at a time.

use crate::limits::DOWNLOADS;
use anyhow::{Context, Result};
use tokio::task::JoinSet;

/// Dropping it ends its tasks.
pub struct Crew<T> {
    tasks: JoinSet<Result<T>>,
    most: usize,
}

impl<T: Send + 'static> Crew<T> {
    pub fn new(most: usize) -> Crew<T> {
        Crew { tasks: JoinSet::new(), most }
    }

    pub fn downloads() -> Crew<T> {
        Crew::new(DOWNLOADS)
    }

    /// Begins a task. If there were too many, what the one has done that ended first.
    pub async fn start(&mut self, task: impl Future<Output = Result<T>> + Send + 'static) -> Result<Option<T>> {
        let done = if self.tasks.len() < self.most { None } else { self.next().await? };
        self.tasks.spawn(task);
        Ok(done)
    }

    /// What the next one has done that ends; none: there are no more.
    pub async fn next(&mut self) -> Result<Option<T>> {
        match self.tasks.join_next().await {
            Some(ended) => ended.context("a task broke off")?.map(Some),
            None => Ok(None),
        }
    }
}

/// Runs requests a few at a time. The results are in any order.
pub async fn all<T: Send + 'static>(
    mut requests: Vec<impl Future<Output = Result<T>> + Send + 'static>,
) -> Result<Vec<T>> {
    if requests.len() == 1 {
        return Ok(vec![requests.remove(0).await?]);
    }
    let (mut crew, mut results) = (Crew::downloads(), vec![]);
    for request in requests {
        results.extend(crew.start(request).await?);
    }
    while let Some(result) = crew.next().await? {
        results.push(result);
    }
    Ok(results)
}
