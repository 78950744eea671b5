//! Requests that the gateway makes of itself: for the pages of a website, and to store logs and inventories. They take the way of
