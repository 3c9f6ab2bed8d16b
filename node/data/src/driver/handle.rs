//! Lets other threads run a function on the data thread.

use tokio::sync::{mpsc, oneshot};

use super::{Driver, Step};

pub(crate) type Query = Box<dyn FnOnce(&Driver) + Send>;

/// A handle to the data thread.
#[derive(Clone)]
pub struct DataHandle {
    pub(crate) queries: mpsc::Sender<Query>,
}

impl DataHandle {
    /// Runs a function on the data thread. Returns `None` if the thread has ended.
    pub async fn ask<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Driver) -> T + Send + 'static,
    ) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        let query = Box::new(move |driver: &Driver| {
            let _step = Step::begin(std::any::type_name_of_val(&query));
            // Nobody waits for the answer if the requester's connection has ended.
            let _ = answer.send(query(driver));
        });
        self.queries.send(query).await.ok()?;
        answered.await.ok()
    }

    /// Completes when the data thread has ended.
    pub async fn closed(&self) {
        self.queries.closed().await;
    }
}
